// The arguments of a call, and the options that most of them become.

#ifndef DISTKV_CONFORMANCE_ARGUMENTS_HPP
#define DISTKV_CONFORMANCE_ARGUMENTS_HPP

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <distkv.hpp>

#include "handles.hpp"
#include "values.hpp"

// Each is taken out of those that are left, and what nobody takes is not known.
class arguments {
public:
    explicit arguments(json all) : left_(std::move(all)) {}

    template <class T>
    void read(const char *name, T &to)
    {
        if (auto found = left_.find(name); found != left_.end()) {
            convert(*found, to);
            left_.erase(found);
        }
    }
    template <class T>
    T argument(const char *name)
    {
        if (!left_.contains(name)) {
            throw failure(std::string("`") + name + "` is missing");
        }
        T value{};
        read(name, value);
        return value;
    }
    template <class T>
    T value_or(const char *name, T value)
    {
        read(name, value);
        return value;
    }
    // A list as it is; an empty one if there is none.
    json take(const char *name)
    {
        json list = left_.value(name, json::array());
        left_.erase(name);
        return list;
    }

    // Node ids or new nodes, separated by commas.
    std::string node_list(const char *name)
    {
        std::string list;
        for (const json &one : take(name)) {
            list += list.empty() ? "" : ",";
            list += one.is_string() ? one.get<std::string>() : one.value("weight", json(1)).dump();
            list += one.contains("zone") ? ":" + one["zone"].get<std::string>() : "";
        }
        return list;
    }

    void all_read() const
    {
        if (!left_.empty()) {
            throw failure("there is no argument `" + left_.begin().key() + "`");
        }
    }
    distkv::time_limit timeout()
    {
        distkv::time_limit timeout;
        read("timeout_ms", timeout);
        all_read();
        return timeout;
    }
    distkv::read_options reading()
    {
        distkv::read_options options;
        read("consistency", options.consistency);
        read("prefer", options.prefer);
        options.timeout = timeout();
        return options;
    }
    distkv::write_options writing()
    {
        distkv::write_options options;
        read("if_revision", options.if_revision);
        read("if_absent", options.if_absent);
        options.timeout = timeout();
        return options;
    }
    distkv::tuning tuning()
    {
        distkv::tuning options;
        read("moves_per_node", options.moves_per_node);
        read("move_rate", options.move_rate);
        read("paused", options.paused);
        read("dead_node_timeout_ms", options.dead_node_timeout);
        read("max_dead_fraction", options.max_dead_fraction);
        options.timeout = timeout();
        return options;
    }
    distkv::scaling_options scaling()
    {
        distkv::scaling_options options;
        read("replication_factor", options.replication_factor);
        read("auto_split", options.auto_split);
        read("split_size", options.split_size);
        options.timeout = timeout();
        return options;
    }
    distkv::scan_options scanning()
    {
        distkv::scan_options options;
        read("prefix", options.prefix);
        read("start", options.start);
        read("end", options.end);
        read("after", options.after);
        read("reverse", options.reverse);
        read("limit", options.limit);
        read("keys_only", options.keys_only);
        read("consistency", options.consistency);
        read("prefer", options.prefer);
        options.timeout = timeout();
        return options;
    }
    std::optional<distkv::fence> fence(named_handles &handles)
    {
        std::optional<std::string> name;
        read("fence", name);
        return name ? std::optional(handles.get<distkv::lock>(*name).fence()) : std::nullopt;
    }
    bool has_expiry() const { return left_.contains("ttl_ms") || left_.contains("lease") || left_.contains("keep_ttl"); }
    distkv::put_options putting(named_handles &handles)
    {
        distkv::put_options options;
        std::optional<std::string> lease;
        read("ttl_ms", options.ttl);
        read("keep_ttl", options.keep_ttl);
        read("lease", lease);
        if (lease) {
            options.lease = handles.get<distkv::lease>(*lease).id();
        }
        options.fence = fence(handles);
        read("if_revision", options.if_revision);
        read("if_absent", options.if_absent);
        options.timeout = timeout();
        return options;
    }

private:
    static void convert(const json &from, std::string &to)
    {
        auto bytes = read_bytes(from);
        if (!bytes) {
            throw failure("these are no bytes: " + shown(from));
        }
        to = *bytes;
    }
    static void convert(const json &from, std::chrono::milliseconds &to)
    {
        to = std::chrono::milliseconds(from.get<long>());
    }
    static void convert(const json &from, distkv::consistency &to)
    {
        to = meant<distkv::consistency>(from, {{"linearizable", distkv::consistency::linearizable},
                                               {"lease", distkv::consistency::lease},
                                               {"stale", distkv::consistency::stale}});
    }
    static void convert(const json &from, distkv::prefer &to)
    {
        to = meant<distkv::prefer>(from,
                                   {{"leader", distkv::prefer::leader}, {"nearest", distkv::prefer::nearest}});
    }
    static void convert(const json &from, distkv::permission &to)
    {
        to = meant<distkv::permission>(from, {{"read", distkv::permission::read},
                                              {"write", distkv::permission::write},
                                              {"readwrite", distkv::permission::readwrite}});
    }
    template <class T>
    static T meant(const json &word, const std::map<std::string, T> &words)
    {
        const auto found = words.find(word.get<std::string>());
        if (found == words.end()) {
            throw failure("C++ has no word for " + shown(word));
        }
        return found->second;
    }
    template <class T>
    static void convert(const json &from, std::optional<T> &to)
    {
        convert(from, to.emplace());
    }
    template <class T>
    static void convert(const json &from, std::vector<T> &to)
    {
        for (const json &one : from) {
            convert(one, to.emplace_back());
        }
    }
    template <class T>
    static void convert(const json &from, T &to)
    {
        to = from.get<T>();
        if (json(to) != from) {
            throw failure("C++ cannot pass on " + shown(from));
        }
    }

    json left_;
};

#endif
