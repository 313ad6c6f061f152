// One script: its steps, and its nodes, clients and calls by name.

#ifndef DISTKV_CONFORMANCE_STAGE_HPP
#define DISTKV_CONFORMANCE_STAGE_HPP

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <future>
#include <iterator>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "calls.hpp"
#include "values.hpp"

// Fails at a word that this runner does not know.
inline void check_words(const json &object, const std::set<std::string> &words)
{
    for (const auto &[name, value] : object.items()) {
        if (words.count(name) == 0) {
            throw failure("`" + name + "` has no meaning here");
        }
    }
}

class stage {
public:
    explicit stage(bool thin) : thin_(thin) {}

    // Plays a script, and throws what does not hold.
    void play(const json &script)
    {
        step({{"call", "open"}, {"as", "node"}, {"with", script.value("node", json::object())}, {"gives", nullptr}});
        step({{"call", "client"}, {"on", "node"}, {"as", "client"}, {"gives", nullptr}});
        int number = 0;
        for (const json &one : script.at("steps")) {
            number++;
            try {
                step(one);
            } catch (const std::exception &why) {
                throw failure("step " + std::to_string(number) + ": " + one.value("call", "?") + ": " + why.what());
            }
        }
        if (distkv::error error = close(); error.code() != distkv::errc::ok) {
            throw failure(std::string("at the end: ") + error.what());
        }
    }

    // After a failure, too, nothing is left.
    ~stage()
    {
        close();
        for (const auto &[name, path] : directories_) {
            std::error_code ignored;
            std::filesystem::remove_all(path, ignored);
        }
    }

    stage(const stage &) = delete;
    stage &operator=(const stage &) = delete;

private:
    // How long something may take that happens eventually, and the pause between attempts.
    static constexpr std::chrono::seconds patience{60};
    static constexpr std::chrono::milliseconds pause{20};

    // Closes everything, clients first, and then the nodes, the last one first. Answers what went wrong with one.
    distkv::error close()
    {
        distkv::error error;
        const auto keep = [&error](const distkv::result<void> &closed) {
            if (!closed.ok()) {
                error = closed.error();
            }
        };
        for (const handle &one : opened_) {
            if (one.client) {
                keep(one.client->close());
            }
        }
        for (auto one = opened_.rbegin(); one != opened_.rend(); ++one) {
            if (one->node) {
                keep(one->node->close());
            }
        }
        return error;
    }

    void step(const json &step)
    {
        const bool eventually = step.value("eventually", false);
        const auto until = std::chrono::steady_clock::now() + patience;
        check_words(step,
                    {"call", "on", "with", "gives", "fails", "as", "eventually", "at_once", "start", "inside", "why"});
        for (;;) {
            try {
                return once(step);
            } catch (const failure &) {
                if (!eventually || std::chrono::steady_clock::now() >= until) {
                    throw;
                }
            }
            std::this_thread::sleep_for(pause);
        }
    }

    void once(const json &step)
    {
        const std::string verb = step.at("call");
        if (verb == "finish" || verb == "cancel") {
            const auto begun = calls_.find(step.value("on", "client"));
            if (begun == calls_.end()) {
                throw failure("there is no such call under way");
            }
            if (verb == "cancel") {
                return begun->second->cancel();
            }
            const std::unique_ptr<call> ended = std::move(begun->second);
            calls_.erase(begun);
            return judge(step, *ended);
        }
        if (step.contains("start")) {
            auto begun = prepare(step);
            begun->begin();
            calls_[step["start"].get<std::string>()] = std::move(begun);
        } else if (step.contains("at_once")) {
            std::vector<std::unique_ptr<call>> all;
            for (int i = 0; i < step["at_once"].get<int>(); i++) {
                all.push_back(prepare(step));
                all.back()->begin();
            }
            for (const auto &one : all) {
                judge(step, *one);
            }
        } else {
            const auto one = prepare(step);
            step.contains("inside") ? run_inside(step["inside"], *one) : one->run();
            judge(step, *one);
        }
    }

    std::unique_ptr<call> prepare(const json &step)
    {
        const std::string verb = step.at("call"), on = step.value("on", "client");
        handle target;
        if (verb != "open" && verb != "connect" && verb != "write") {
            if (handles_.count(on) == 0) {
                throw failure("there is no `" + on + "`");
            }
            target = handles_[on];
        }
        return std::make_unique<call>(verb, target, resolve(step.value("with", json::object())), thin_, named_);
    }

    // Makes a call inside a callback of another one, and waits for that.
    void run_inside(const std::string &place, call &call)
    {
        if (place != "callback") {
            throw failure("nothing is known of a `" + place + "`");
        }
        std::promise<void> over;
        const std::future<void> waiting = over.get_future();
        const auto outer = handles_.at("client").client->get_async("callback");
        // The promise goes with the callback, which may still be busy with it when the wait is over.
        auto inside = [&call, over = std::move(over)](const auto &) mutable {
            call.run();
            over.set_value();
        };
        outer.on_ready(std::move(inside)).value();
        waiting.wait();
    }

    // Whether a call came out as its step says. What it opened gets its name.
    void judge(const json &step, call &call)
    {
        json gives;
        distkv::error error;
        try {
            gives = call.finish();
        } catch (const distkv::error &thrown) {
            error = thrown;
        }
        const handle &opened = call.opened();
        const bool opens = opened.node || opened.client;
        if (opens) {
            opened_.push_back(opened);
            handles_[step.value("as", "")] = opened;
        }
        if (step.contains("gives") == step.contains("fails")) {
            throw failure("a step has `gives`, `fails` or `start`");
        }
        if (step.contains("fails")) {
            return judge_error(step["fails"], error);
        }
        if (error.code() != distkv::errc::ok) {
            throw failure(std::string("fails with ") + kind(error) + ": " + error.what());
        }
        if (opens != step.contains("as")) {
            throw failure(opens ? "what was opened has no name" : "there is nothing to name");
        }
        compare(step["gives"], gives, saved_);
    }

    void judge_error(const json &expected, const distkv::error &error)
    {
        check_words(expected, {"kind", "retryable", "maybe_applied", "revision", "check", "names"});
        if (error.code() == distkv::errc::ok) {
            throw failure("does not fail");
        }
        const json is = kind(error), kinds = expected.value("kind", is);
        bool holds = kinds.is_array() ? std::find(kinds.begin(), kinds.end(), is) != kinds.end() : kinds == is;
        holds = holds && expected.value("retryable", error.retryable()) == error.retryable();
        holds = holds && expected.value("maybe_applied", error.maybe_applied()) == error.maybe_applied();
        for (const std::string name : expected.value("names", json::array())) {
            holds = holds && std::string(error.what()).find(name) != std::string::npos;
        }
        if (!holds) {
            throw failure(std::string("fails with ") + kind(error) + ": " + error.what() + ", not " + shown(expected));
        }
        if (expected.contains("revision")) {
            compare(expected["revision"], error.revision(), saved_);
        }
        if (expected.contains("check")) {
            const auto index = error.failed_check();
            compare(expected["check"], index ? json(*index) : json(), saved_);
        }
    }

    static const char *kind(const distkv::error &error)
    {
        // By their codes.
        static const char *const names[] = {
            "Ok",       "InvalidArgument", "NotFound",      "Conflict",     "TooLarge",        "Unavailable",
            "Timeout",  "Overloaded",      "StorageFull",   "Corruption",   "Unauthenticated", "PermissionDenied",
            "Closed",   "Forked",          "WouldDeadlock", "WrongCluster", "Cancelled",       "Unsupported",
            "Internal", "SessionExpired",
        };
        const auto code = static_cast<std::size_t>(error.code());
        return code < std::size(names) ? names[code] : "?";
    }

    // Puts in what stands for something else.
    json resolve(const json &value)
    {
        if (const json *name = word(value, "saved")) {
            return recall(saved_, *name);
        }
        if (const json *name = word(value, "directory")) {
            std::string &path = directories_[name->get<std::string>()];
            if (path.empty()) {
                path = (std::filesystem::temp_directory_path() / "distkv-XXXXXX").string();
                if (mkdtemp(path.data()) == nullptr) {
                    throw failure("there can be no directory " + path);
                }
            }
            return path;
        }
        json resolved = value;
        if (value.is_structured()) {
            for (auto one = resolved.begin(); one != resolved.end(); ++one) {
                *one = resolve(*one);
            }
        }
        return resolved;
    }

    bool thin_;
    json saved_ = json::object();
    std::map<std::string, std::string> directories_;
    // By name, where the last one with a name has it, and all in the order in which they came.
    std::map<std::string, handle> handles_;
    std::vector<handle> opened_;
    named_handles named_;
    std::map<std::string, std::unique_ptr<call>> calls_;
};

#endif
