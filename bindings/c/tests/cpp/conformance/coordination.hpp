// The operations for TTLs, leases, locks, elections, jobs and watches.

#ifndef DISTKV_CONFORMANCE_COORDINATION_HPP
#define DISTKV_CONFORMANCE_COORDINATION_HPP

#include <chrono>
#include <cstddef>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include <distkv.hpp>

#include "arguments.hpp"
#include "handles.hpp"
#include "values.hpp"

// One blocking call of such an operation.
class coordination {
public:
    using operation = json (coordination::*)();

    coordination(const distkv::client &client, named_handles &handles, arguments with)
        : client_(client), handles_(handles), with_(std::move(with))
    {}

    // Null if there is no such operation here.
    static operation find(const std::string &name)
    {
        static const std::map<std::string, operation> all = {
            {"ttl", &coordination::ttl},
            {"set_ttl", &coordination::set_ttl},
            {"lease", &coordination::lease},
            {"revoke", &coordination::revoke},
            {"lock", &coordination::lock},
            {"try_lock", &coordination::try_lock},
            {"campaign", &coordination::campaign},
            {"leader", &coordination::leader},
            {"release", &coordination::release},
            {"claim", &coordination::claim},
            {"ack", &coordination::ack},
            {"retry", &coordination::retry},
            {"release_job", &coordination::release_job},
            {"fail_job", &coordination::fail_job},
            {"work", &coordination::work},
            {"renew", &coordination::renew},
            {"is_lost", &coordination::is_lost},
            {"wait_lost", &coordination::wait_lost},
            {"watch", &coordination::watch},
            {"observe", &coordination::observe},
            {"events", &coordination::events},
            {"unwatch", &coordination::unwatch},
        };
        const auto found = all.find(name);
        return found != all.end() ? found->second : nullptr;
    }

private:
    static constexpr std::chrono::seconds wait_limit{10};

    std::string text(const char *name) { return with_.argument<std::string>(name); }
    std::chrono::milliseconds ttl_ms() { return with_.argument<std::chrono::milliseconds>("ttl_ms"); }

    // Reads the last argument, and fails if others are left.
    std::string handle()
    {
        std::string name = text("handle");
        with_.all_read();
        return name;
    }

    json ttl()
    {
        const auto key = text("key");
        const auto found = client_.ttl(key, with_.timeout()).value();
        if (!found) {
            return nullptr;
        }
        const json seconds = found->remaining ? json((found->remaining->count() + 99999) / 100000 * 100) : json();
        return {{"expires", found->remaining.has_value()}, {"leased", found->leased}, {"seconds", seconds}};
    }
    json set_ttl()
    {
        const auto key = text("key");
        const json ms = with_.take("ttl_ms");
        const auto time = ms.is_null() ? std::nullopt : std::optional(std::chrono::milliseconds(ms.get<long>()));
        return client_.set_ttl(key, time, with_.writing()).value();
    }

    json lease()
    {
        distkv::lease_options options{ttl_ms()};
        with_.read("manual_renewal", options.manual_renewal);
        const auto name = handle();
        handles_.keep(name, client_.lease_with(options).value());
        return nullptr;
    }
    json revoke()
    {
        handles_.get<distkv::lease>(handle()).revoke().value();
        return nullptr;
    }

    distkv::lock_options lock_options()
    {
        distkv::lock_options options{ttl_ms()};
        with_.read("label", options.label);
        with_.read("manual_renewal", options.manual_renewal);
        return options;
    }
    json acquired(const std::string &name, distkv::lock held)
    {
        json token = held.token();
        handles_.keep(name, std::move(held));
        return token;
    }
    json lock()
    {
        const auto name = text("name");
        const auto options = lock_options();
        distkv::time_limit wait;
        with_.read("wait_ms", wait);
        const auto kept_as = handle();
        return acquired(kept_as, client_.lock_with(name, options, wait).value());
    }
    json try_lock()
    {
        const auto name = text("name");
        const auto options = lock_options();
        const auto kept_as = handle();
        auto held = client_.try_lock_with(name, options).value();
        return held ? acquired(kept_as, std::move(*held)) : json();
    }
    json campaign()
    {
        const auto name = text("name"), value = text("value");
        const auto options = lock_options();
        distkv::time_limit wait;
        with_.read("wait_ms", wait);
        const auto kept_as = handle();
        return acquired(kept_as, client_.campaign_with(name, value, options, wait).value());
    }
    json leader()
    {
        const auto name = text("name");
        const auto value = client_.leader(name, with_.timeout()).value();
        return value ? json(std::string(*value)) : json();
    }
    json release() { return handles_.get<distkv::lock>(handle()).release().value(); }

    json claim()
    {
        distkv::claim_options options;
        with_.read("wait_ms", options.wait);
        with_.read("ttl_ms", options.ttl);
        with_.read("max_attempts", options.max_attempts);
        with_.read("manual_renewal", options.manual_renewal);
        distkv::backoff_options delays;
        with_.read("backoff_ms", delays.backoff);
        with_.read("max_backoff_ms", delays.max_backoff);
        const auto name = text("queue"), kept_as = handle();
        auto job = client_.queue(name).claim_with(options, delays).value();
        if (!job) {
            return nullptr;
        }
        json claimed = {{"id", job->id()}, {"value", std::string(job->value())}, {"attempts", job->attempts()}};
        claimed["queue"] = std::string(job->queue());
        handles_.keep(kept_as, std::move(*job));
        return claimed;
    }
    json ack()
    {
        handles_.get<distkv::job>(handle()).ack().value();
        return nullptr;
    }
    json retry()
    {
        std::optional<std::chrono::milliseconds> delay;
        with_.read("delay_ms", delay);
        const auto name = handle();
        if (delay) {
            handles_.get<distkv::job>(name).retry(*delay).value();
        } else {
            handles_.get<distkv::job>(name).retry().value();
        }
        return nullptr;
    }
    json release_job()
    {
        handles_.get<distkv::job>(handle()).release().value();
        return nullptr;
    }
    json fail_job()
    {
        const auto error = text("error");
        handles_.get<distkv::job>(handle()).fail(error).value();
        return nullptr;
    }
    json work()
    {
        const auto queues = with_.argument<std::vector<std::string>>("queues");
        const auto runs = with_.argument<std::size_t>("runs");
        distkv::worker_options options;
        with_.read("concurrency", options.concurrency);
        with_.read("ttl_ms", options.ttl);
        with_.read("max_attempts", options.max_attempts);
        with_.read("backoff_ms", options.backoff);
        with_.read("max_backoff_ms", options.max_backoff);
        with_.read("time_limit_ms", options.time_limit);
        with_.read("stop_timeout_ms", options.stop_timeout);
        with_.all_read();
        const distkv::worker_stop stop;
        std::mutex mutex;
        std::multiset<std::string> records;
        const auto handler = [&](const distkv::job &job) {
            const std::string value(job.value());
            {
                const std::lock_guard<std::mutex> held(mutex);
                records.insert(std::string(job.queue()) + " " + value + " " + std::to_string(job.attempts()));
                if (records.size() == runs) {
                    stop.request();
                }
            }
            if (value == "fail" || (value == "flaky" && job.attempts() == 1)) {
                throw std::runtime_error("boom");
            }
            if (value == "ack") {
                client_.transact([&](distkv::transaction &tx) { return tx.ack(job); }).value();
            } else if (value == "hang") {
                job.wait_lost().value();
            }
        };
        client_.work(queues, handler, options, stop).value();
        return records;
    }

    template <class Use>
    auto on_held(Use use)
    {
        const auto name = handle();
        if (const auto *job = handles_.find<distkv::job>(name)) {
            return use(*job);
        }
        const auto *leased = handles_.find<distkv::lease>(name);
        return leased != nullptr ? use(*leased) : use(handles_.get<distkv::lock>(name));
    }
    json renew()
    {
        on_held([](const auto &held) { held.renew().value(); });
        return nullptr;
    }
    json is_lost()
    {
        return on_held([](const auto &held) { return held.is_lost(); });
    }
    json wait_lost()
    {
        if (!on_held([](const auto &held) { return held.wait_lost(wait_limit).value(); })) {
            throw failure("it was not lost in time");
        }
        return nullptr;
    }

    json watch()
    {
        distkv::watch_options options;
        std::optional<std::string> earlier;
        with_.read("key", options.key);
        with_.read("prefix", options.prefix);
        with_.read("initial", options.initial);
        with_.read("mark_synced", options.mark_synced);
        with_.read("cursor", options.cursor);
        with_.read("cursor_of", earlier);
        if (earlier) {
            options.cursor = handles_.get<watcher>(*earlier).cursor;
        }
        const auto name = handle();
        handles_.keep(name, watcher{client_.watch(options).value(), {}});
        return nullptr;
    }
    json observe()
    {
        const auto election = text("name"), name = handle();
        handles_.keep(name, watcher{client_.observe(election).value(), {}});
        return nullptr;
    }
    json events()
    {
        const auto count = with_.argument<std::size_t>("count");
        auto &source = handles_.get<watcher>(handle());
        std::multimap<std::string, json> by_key;
        while (by_key.size() < count) {
            const auto event = source.events.next(wait_limit).value();
            if (!event) {
                throw failure("only " + std::to_string(by_key.size()) + " events arrived in time");
            }
            const auto value = event->value();
            by_key.emplace(event->key(), value ? json(std::string(*value)) : json());
            source.cursor = event->cursor();
        }
        json all = json::array();
        for (const auto &[key, value] : by_key) {
            all.push_back(json::array({key, value}));
        }
        return all;
    }
    json unwatch()
    {
        handles_.get<watcher>(handle()).events.close().value();
        return nullptr;
    }

    const distkv::client &client_;
    named_handles &handles_;
    arguments with_;
};

#endif
