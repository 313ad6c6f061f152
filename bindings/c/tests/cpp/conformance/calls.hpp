// One call, from its verb and arguments to what it came to.

#ifndef DISTKV_CONFORMANCE_CALLS_HPP
#define DISTKV_CONFORMANCE_CALLS_HPP

#include <cstdint>
#include <exception>
#include <fstream>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <distkv.hpp>

#include "arguments.hpp"
#include "coordination.hpp"
#include "transactions.hpp"
#include "values.hpp"

// What a call is for, or what it opens.
struct handle {
    std::shared_ptr<distkv::node> node;
    std::shared_ptr<distkv::client> client;
};

class call {
public:
    call(std::string verb, handle on, json with, bool thin, named_handles &handles)
        : verb_(std::move(verb)), on_(std::move(on)), with_(std::move(with)), thin_(thin), handles_(handles)
    {}

    // Makes it, and waits for it.
    void run() { make(); }

    // Begins it; `finish` waits for it.
    void begin()
    {
        begun_ = true;
        make();
    }

    // What it came to. Throws what it failed with.
    json finish() { return wait_ ? std::exchange(wait_, nullptr)() : json(); }

    void cancel()
    {
        if (!cancel_) {
            throw failure("C++ cannot cancel `" + verb_ + "`");
        }
        cancel_();
    }

    const handle &opened() const { return opened_; }

private:
    void make()
    {
        try {
            if (const auto operation = coordination::find(verb_); operation && on_.client) {
                return only([this, operation] { return (coordination(*on_.client, handles_, with_).*operation)(); });
            }
            if (on_.client && declared(*on_.client)) {
                return;
            }
            const verbs &known = on_.client ? client_verbs() : on_.node ? node_verbs() : other_verbs();
            const auto verb = known.find(verb_);
            if (verb == known.end()) {
                throw failure("there is nothing here that can do `" + verb_ + "`");
            }
            (this->*verb->second)();
        } catch (...) {
            wait_ = [error = std::current_exception()]() -> json { std::rethrow_exception(error); };
        }
    }

    // Makes a call that has both forms, or begins it. `show` makes JSON of what it answers.
    template <class Now, class Later, class Show>
    void either(Now now, Later later, Show show)
    {
        if (begun_) {
            auto future = std::make_shared<decltype(later())>(later());
            cancel_ = [future] { future->cancel(); };
            wait_ = [future, show] { return show(future->get()); };
        } else {
            json value = show(now());
            wait_ = [value = std::move(value)] { return value; };
        }
    }
    // Makes a call that only blocks. A thread stands in for its other form.
    void only(std::function<json()> now)
    {
        if (begun_) {
            auto thread = std::make_shared<std::future<json>>(std::async(std::launch::async, std::move(now)));
            wait_ = [thread] { return thread->get(); };
        } else {
            wait_ = [value = now()] { return value; };
        }
    }

    static json value_of(const distkv::value &value)
    {
        static const char *const words[] = {"linearizable", "lease", "stale"};
        return {{"value", std::string(value)},
                {"revision", value.revision},
                {"consistency", words[static_cast<int>(value.consistency.value())]}};
    }
    template <class T>
    static json same(distkv::result<T> result)
    {
        return std::move(result).value();
    }
    static json nothing(distkv::result<void> result)
    {
        result.value();
        return nullptr;
    }
    static json changed(distkv::change change)
    {
        return change.revision != 0 ? json(change.revision) : json(change.existed);
    }
    static json report(distkv::result<std::string> result)
    {
        return json::parse(result.value());
    }

    // The verbs for keys.

    void put()
    {
        const auto key = with_.argument<std::string>("key"), value = with_.argument<std::string>("value");
        const auto all = with_.putting(handles_);
        const bool plain = !all.ttl && !all.lease && !all.keep_ttl && !all.fence;
        const distkv::write_options options{all.timeout, all.if_revision, all.if_absent};
        const auto &db = *on_.client;
        either([&] { return plain ? db.put(key, value, options) : db.put_with(key, value, all); },
               [&] { return plain ? db.put_async(key, value, options) : db.put_with_async(key, value, all); },
               same<std::uint64_t>);
    }
    void get()
    {
        const auto key = with_.argument<std::string>("key");
        const auto options = with_.reading();
        either([&] { return on_.client->get(key, options); }, [&] { return on_.client->get_async(key, options); },
               [](auto got) {
                   const auto value = got.value();
                   return value ? value_of(*value) : json();
               });
    }
    void erase()
    {
        const auto key = with_.argument<std::string>("key");
        const auto fence = with_.fence(handles_);
        const auto options = with_.writing();
        const auto &db = *on_.client;
        either([&] { return fence ? db.erase_with(key, *fence, options) : db.erase(key, options); },
               [&] { return fence ? db.erase_with_async(key, *fence, options) : db.erase_async(key, options); },
               same<bool>);
    }
    void get_many()
    {
        const auto keys = with_.argument<std::vector<std::string>>("keys");
        const auto options = with_.reading();
        either([&] { return on_.client->get_many(keys, options); },
               [&] { return on_.client->get_many_async(keys, options); },
               [](auto answers) {
                   json all = json::array();
                   for (const auto &answer : answers.value()) {
                       all.push_back(answer.value() ? json(std::string(*answer.value())) : json());
                   }
                   return all;
               });
    }
    void put_many()
    {
        std::vector<std::pair<std::string, std::string>> pairs;
        for (const auto &pair : with_.argument<std::vector<std::vector<std::string>>>("pairs")) {
            pairs.emplace_back(pair.at(0), pair.at(1));
        }
        const bool plain = !with_.has_expiry();
        const auto options = with_.putting(handles_);
        const auto &db = *on_.client;
        either([&] { return plain ? db.put_many(pairs, options.timeout) : db.put_many_with(pairs, options); },
               [&] { return plain ? db.put_many_async(pairs, options.timeout) : db.put_many_with_async(pairs, options); },
               [](auto answers) {
                   json all = json::array();
                   for (const auto &answer : answers.value()) {
                       all.push_back(answer.value());
                   }
                   return all;
               });
    }
    void batch()
    {
        const distkv::batch batch = read_writes(with_.take("changes"), handles_);
        const auto options = with_.timeout();
        either([&] { return on_.client->batch(batch, options); },
               [&] { return on_.client->batch_async(batch, options); },
               [](auto answers) {
                   json all = json::array();
                   for (const auto &answer : answers.value()) {
                       all.push_back(changed(answer.value()));
                   }
                   return all;
               });
    }
    void scan()
    {
        std::optional<std::uint64_t> take;
        with_.read("take", take);
        const auto options = with_.scanning();
        only([client = on_.client, options, take] {
            json found = json::array();
            distkv::scan scan = client->scan(options).value();
            for (const auto &[key, value] : scan) {
                if (take && found.size() == *take) {
                    break;
                }
                found.push_back(options.keys_only ? json(std::string(key))
                                                  : json::array({std::string(key), std::string(value)}));
            }
            return found;
        });
    }
    void update()
    {
        const auto key = with_.argument<std::string>("key");
        std::optional<std::string> append;
        with_.read("append", append);
        const bool plain = !with_.has_expiry();
        only([client = on_.client, key, append, plain, options = with_.putting(handles_)] {
            auto change = [&](std::optional<std::string_view> old) {
                return append ? std::optional(std::string(old.value_or("")) + *append) : std::nullopt;
            };
            const auto revision =
                (plain ? client->update(key, change, options.timeout) : client->update_with(key, change, options)).value();
            return revision != 0 ? json(revision) : json();
        });
    }
    void transact()
    {
        const json body = with_.take("body");
        only([this, body, limit = with_.timeout()] { return run_transaction(*on_.client, body, handles_, limit); });
    }
    void commit()
    {
        const distkv::checks checks = read_checks(with_.take("checks"));
        const distkv::batch writes = read_writes(with_.take("writes"), handles_);
        const auto fence = with_.fence(handles_);
        const auto limit = with_.timeout();
        const auto &db = *on_.client;
        either([&] { return fence ? db.commit_with(checks, writes, *fence, limit) : db.commit(checks, writes, limit); },
               [&] { return fence ? db.commit_with_async(checks, writes, *fence, limit)
                                  : db.commit_async(checks, writes, limit); },
               [](auto changes) {
                   json all = json::array();
                   for (const auto &change : changes.value()) {
                       all.push_back(changed(change));
                   }
                   return all;
               });
    }

    // Makes a call of bindings/api.rs, if this is one.
    bool declared(const distkv::client &db)
    {
        if (verb_ == "increment" && with_.has_expiry()) {
            const auto key = with_.argument<std::string>("key");
            const auto by = with_.value_or<std::int64_t>("by", 1);
            const auto options = with_.putting(handles_);
            either([&] { return db.increment_with(key, by, options); },
                   [&] { return db.increment_with_async(key, by, options); }, same<std::int64_t>);
            return true;
        }
        // BEGIN GENERATED: cpp_test
        if (verb_ == "increment") {
            const auto key = with_.argument<std::string>("key");
            const auto by = with_.value_or<std::int64_t>("by", 1);
            const auto options = with_.timeout();
            either([&] { return db.increment(key, by, options); },
                   [&] { return db.increment_async(key, by, options); }, same<std::int64_t>);
            return true;
        }
        if (verb_ == "count") {
            const auto prefix = with_.value_or("prefix", std::string());
            const auto options = with_.reading();
            either([&] { return db.count(prefix, options); },
                   [&] { return db.count_async(prefix, options); }, same<std::uint64_t>);
            return true;
        }
        if (verb_ == "delete_prefix") {
            const auto prefix = with_.argument<std::string>("prefix");
            const bool allow_all = with_.value_or("allow_all", false);
            const auto options = with_.timeout();
            either([&] { return db.erase_prefix(prefix, allow_all, options); },
                   [&] { return db.erase_prefix_async(prefix, allow_all, options); }, same<std::uint64_t>);
            return true;
        }
        if (verb_ == "delete_prefix_keeping_locks") {
            const auto prefix = with_.argument<std::string>("prefix");
            const bool allow_all = with_.value_or("allow_all", false);
            const auto options = with_.timeout();
            either([&] { return db.erase_prefix_keeping_locks(prefix, allow_all, options); },
                   [&] { return db.erase_prefix_keeping_locks_async(prefix, allow_all, options); }, same<std::uint64_t>);
            return true;
        }
        if (verb_ == "delete_prefix_keeping_locks_and_jobs") {
            const auto prefix = with_.argument<std::string>("prefix");
            const bool allow_all = with_.value_or("allow_all", false);
            const auto options = with_.timeout();
            either([&] { return db.erase_prefix_keeping_locks_and_jobs(prefix, allow_all, options); },
                   [&] { return db.erase_prefix_keeping_locks_and_jobs_async(prefix, allow_all, options); }, same<std::uint64_t>);
            return true;
        }
        if (verb_ == "colocate") {
            const auto prefix = with_.argument<std::string>("prefix");
            const auto segments = with_.value_or<std::uint32_t>("segments", 1);
            const auto options = with_.timeout();
            either([&] { return db.colocate(prefix, segments, options); },
                   [&] { return db.colocate_async(prefix, segments, options); }, nothing);
            return true;
        }
        if (verb_ == "colocations") {
            const auto options = with_.timeout();
            either([&] { return db.colocations_json(options); },
                   [&] { return db.colocations_json_async(options); }, report);
            return true;
        }
        if (verb_ == "enqueue") {
            const auto queue = with_.argument<std::string>("queue");
            const auto value = with_.argument<std::string>("value");
            const auto delay = with_.value_or("delay_ms", std::chrono::milliseconds(0));
            const auto options = with_.timeout();
            either([&] { return db.enqueue(queue, value, delay, options); },
                   [&] { return db.enqueue_async(queue, value, delay, options); }, same<std::string>);
            return true;
        }
        if (verb_ == "enqueue_many") {
            const auto queue = with_.argument<std::string>("queue");
            const auto owned = with_.argument<std::vector<std::string>>("values");
            const std::vector<distkv::slice> values(owned.begin(), owned.end());
            const auto delay = with_.value_or("delay_ms", std::chrono::milliseconds(0));
            const auto options = with_.timeout();
            either([&] { return db.enqueue_many(queue, values, delay, options); },
                   [&] { return db.enqueue_many_async(queue, values, delay, options); }, report);
            return true;
        }
        if (verb_ == "enqueue_once") {
            const auto queue = with_.argument<std::string>("queue");
            const auto value = with_.argument<std::string>("value");
            const auto key = with_.argument<std::string>("key");
            const auto window = with_.value_or("window_ms", std::chrono::milliseconds(600000));
            const auto delay = with_.value_or("delay_ms", std::chrono::milliseconds(0));
            const auto options = with_.timeout();
            either([&] { return db.enqueue_once(queue, value, key, window, delay, options); },
                   [&] { return db.enqueue_once_async(queue, value, key, window, delay, options); }, same<std::string>);
            return true;
        }
        if (verb_ == "queues") {
            const auto options = with_.timeout();
            either([&] { return db.queues_json(options); },
                   [&] { return db.queues_json_async(options); }, report);
            return true;
        }
        if (verb_ == "queue_stats") {
            const auto queue = with_.argument<std::string>("queue");
            const auto options = with_.timeout();
            either([&] { return db.queue_stats_json(queue, options); },
                   [&] { return db.queue_stats_json_async(queue, options); }, report);
            return true;
        }
        if (verb_ == "dead_jobs") {
            const auto queue = with_.argument<std::string>("queue");
            const auto limit = with_.value_or<std::uint32_t>("limit", 100);
            const auto options = with_.timeout();
            either([&] { return db.dead_jobs_json(queue, limit, options); },
                   [&] { return db.dead_jobs_json_async(queue, limit, options); }, report);
            return true;
        }
        if (verb_ == "requeue_job") {
            const auto queue = with_.argument<std::string>("queue");
            const auto id = with_.argument<std::string>("id");
            const auto options = with_.timeout();
            either([&] { return db.requeue_job(queue, id, options); },
                   [&] { return db.requeue_job_async(queue, id, options); }, same<bool>);
            return true;
        }
        if (verb_ == "requeue_dead_jobs") {
            const auto queue = with_.argument<std::string>("queue");
            const auto options = with_.timeout();
            either([&] { return db.requeue_dead_jobs(queue, options); },
                   [&] { return db.requeue_dead_jobs_async(queue, options); }, same<std::uint64_t>);
            return true;
        }
        if (verb_ == "delete_job") {
            const auto queue = with_.argument<std::string>("queue");
            const auto id = with_.argument<std::string>("id");
            const auto options = with_.timeout();
            either([&] { return db.erase_job(queue, id, options); },
                   [&] { return db.erase_job_async(queue, id, options); }, same<bool>);
            return true;
        }
        if (verb_ == "status") {
            with_.all_read();
            either([&] { return db.status_json(); },
                   [&] { return db.status_json_async(); }, report);
            return true;
        }
        if (verb_ == "members") {
            with_.all_read();
            either([&] { return db.members_json(); },
                   [&] { return db.members_json_async(); }, report);
            return true;
        }
        if (verb_ == "ring") {
            with_.all_read();
            either([&] { return db.ring_json(); },
                   [&] { return db.ring_json_async(); }, report);
            return true;
        }
        if (verb_ == "plan") {
            const auto with = with_.node_list("with");
            const auto without = with_.node_list("without");
            const auto options = with_.timeout();
            either([&] { return db.plan_json(with, without, options); },
                   [&] { return db.plan_json_async(with, without, options); }, report);
            return true;
        }
        if (verb_ == "drain") {
            with_.all_read();
            either([&] { return db.drain(); },
                   [&] { return db.drain_async(); }, nothing);
            return true;
        }
        if (verb_ == "leave") {
            const auto node = with_.argument<std::string>("node");
            const auto options = with_.timeout();
            either([&] { return db.leave(node, options); },
                   [&] { return db.leave_async(node, options); }, nothing);
            return true;
        }
        if (verb_ == "cancel_leave") {
            const auto node = with_.argument<std::string>("node");
            const auto options = with_.timeout();
            either([&] { return db.cancel_leave(node, options); },
                   [&] { return db.cancel_leave_async(node, options); }, nothing);
            return true;
        }
        if (verb_ == "remove") {
            const auto node = with_.argument<std::string>("node");
            const bool force = with_.value_or("force", false);
            const auto options = with_.timeout();
            either([&] { return db.remove(node, force, options); },
                   [&] { return db.remove_async(node, force, options); }, nothing);
            return true;
        }
        if (verb_ == "transfer") {
            const auto partition = with_.argument<std::uint32_t>("partition");
            const auto node = with_.argument<std::string>("node");
            const auto options = with_.timeout();
            either([&] { return db.transfer(partition, node, options); },
                   [&] { return db.transfer_async(partition, node, options); }, nothing);
            return true;
        }
        if (verb_ == "tune") {
            const auto options = with_.tuning();
            either([&] { return db.tune(options); },
                   [&] { return db.tune_async(options); }, report);
            return true;
        }
        if (verb_ == "health") {
            const auto options = with_.timeout();
            either([&] { return db.health_json(options); },
                   [&] { return db.health_json_async(options); }, report);
            return true;
        }
        if (verb_ == "require_healthy") {
            const auto options = with_.timeout();
            either([&] { return db.health(options); },
                   [&] { return db.health_async(options); }, nothing);
            return true;
        }
        if (verb_ == "health_report") {
            const auto options = with_.timeout();
            either([&] { return db.health_report_json(options); },
                   [&] { return db.health_report_json_async(options); }, report);
            return true;
        }
        if (verb_ == "ok_to_stop") {
            const auto node = with_.argument<std::string>("node");
            const auto options = with_.timeout();
            either([&] { return db.ok_to_stop_json(node, options); },
                   [&] { return db.ok_to_stop_json_async(node, options); }, report);
            return true;
        }
        if (verb_ == "require_ok_to_stop") {
            const auto node = with_.argument<std::string>("node");
            const auto options = with_.timeout();
            either([&] { return db.ok_to_stop(node, options); },
                   [&] { return db.ok_to_stop_async(node, options); }, nothing);
            return true;
        }
        if (verb_ == "upgrade_status") {
            const auto options = with_.timeout();
            either([&] { return db.upgrade_status_json(options); },
                   [&] { return db.upgrade_status_json_async(options); }, report);
            return true;
        }
        if (verb_ == "finalize_upgrade") {
            const auto options = with_.timeout();
            either([&] { return db.finalize_upgrade(options); },
                   [&] { return db.finalize_upgrade_async(options); }, nothing);
            return true;
        }
        if (verb_ == "scaling") {
            const auto options = with_.timeout();
            either([&] { return db.scaling_json(options); },
                   [&] { return db.scaling_json_async(options); }, report);
            return true;
        }
        if (verb_ == "rescale") {
            const auto options = with_.scaling();
            either([&] { return db.rescale(options); },
                   [&] { return db.rescale_async(options); }, report);
            return true;
        }
        if (verb_ == "split") {
            const auto partition = with_.argument<std::uint32_t>("partition");
            const auto options = with_.timeout();
            either([&] { return db.split(partition, options); },
                   [&] { return db.split_async(partition, options); }, nothing);
            return true;
        }
        if (verb_ == "plan_scaling") {
            const auto with = with_.node_list("with");
            const auto without = with_.node_list("without");
            const auto options = with_.scaling();
            either([&] { return db.plan_scaling_json(with, without, options); },
                   [&] { return db.plan_scaling_json_async(with, without, options); }, report);
            return true;
        }
        if (verb_ == "add_user") {
            const auto user = with_.argument<std::string>("user");
            const auto options = with_.timeout();
            either([&] { return db.add_user(user, options); },
                   [&] { return db.add_user_async(user, options); }, nothing);
            return true;
        }
        if (verb_ == "remove_user") {
            const auto user = with_.argument<std::string>("user");
            const auto options = with_.timeout();
            either([&] { return db.remove_user(user, options); },
                   [&] { return db.remove_user_async(user, options); }, nothing);
            return true;
        }
        if (verb_ == "add_role") {
            const auto role = with_.argument<std::string>("role");
            const auto options = with_.timeout();
            either([&] { return db.add_role(role, options); },
                   [&] { return db.add_role_async(role, options); }, nothing);
            return true;
        }
        if (verb_ == "remove_role") {
            const auto role = with_.argument<std::string>("role");
            const auto options = with_.timeout();
            either([&] { return db.remove_role(role, options); },
                   [&] { return db.remove_role_async(role, options); }, nothing);
            return true;
        }
        if (verb_ == "grant_role") {
            const auto user = with_.argument<std::string>("user");
            const auto role = with_.argument<std::string>("role");
            const auto options = with_.timeout();
            either([&] { return db.grant_role(user, role, options); },
                   [&] { return db.grant_role_async(user, role, options); }, nothing);
            return true;
        }
        if (verb_ == "revoke_role") {
            const auto user = with_.argument<std::string>("user");
            const auto role = with_.argument<std::string>("role");
            const auto options = with_.timeout();
            either([&] { return db.revoke_role(user, role, options); },
                   [&] { return db.revoke_role_async(user, role, options); }, nothing);
            return true;
        }
        if (verb_ == "grant_prefix") {
            const auto role = with_.argument<std::string>("role");
            const auto prefix = with_.argument<std::string>("prefix");
            const auto permission = with_.argument<distkv::permission>("permission");
            const auto options = with_.timeout();
            either([&] { return db.grant_prefix(role, prefix, permission, options); },
                   [&] { return db.grant_prefix_async(role, prefix, permission, options); }, nothing);
            return true;
        }
        if (verb_ == "revoke_prefix") {
            const auto role = with_.argument<std::string>("role");
            const auto prefix = with_.argument<std::string>("prefix");
            const auto options = with_.timeout();
            either([&] { return db.revoke_prefix(role, prefix, options); },
                   [&] { return db.revoke_prefix_async(role, prefix, options); }, nothing);
            return true;
        }
        if (verb_ == "create_token") {
            const auto user = with_.argument<std::string>("user");
            const auto options = with_.timeout();
            either([&] { return db.create_token(user, options); },
                   [&] { return db.create_token_async(user, options); }, same<std::string>);
            return true;
        }
        if (verb_ == "revoke_token") {
            const auto id = with_.argument<std::string>("id");
            const auto options = with_.timeout();
            either([&] { return db.revoke_token(id, options); },
                   [&] { return db.revoke_token_async(id, options); }, nothing);
            return true;
        }
        if (verb_ == "access_list") {
            const auto options = with_.timeout();
            either([&] { return db.access_list_json(options); },
                   [&] { return db.access_list_json_async(options); }, report);
            return true;
        }
        // END GENERATED
        return false;
    }

    void close_client()
    {
        with_.all_read();
        only([client = on_.client] { return nothing(client->close()); });
    }

    // The verbs for nodes, and those that open something.

    template <class Ask>
    void of_node(Ask ask)
    {
        with_.all_read();
        only([node = on_.node, ask] { return ask(*node); });
    }
    void id()
    {
        of_node([](auto &node) { return same(node.id()); });
    }
    void cluster()
    {
        of_node([](auto &node) { return same(node.cluster()); });
    }
    void address()
    {
        of_node([](auto &node) { return same(node.address()); });
    }
    void drain_node()
    {
        of_node([](auto &node) { return nothing(node.drain()); });
    }
    void leave_cluster()
    {
        of_node([](auto &node) { return nothing(node.leave()); });
    }
    void departed()
    {
        of_node([](auto &node) { return same(node.wait_departed()); });
    }
    void close_node()
    {
        of_node([](auto &node) { return nothing(node.close()); });
    }
    void client()
    {
        with_.all_read();
        opened(thin_ ? distkv::client::connect(on_.node->address().value()) : on_.node->client());
    }
    void connect()
    {
        const auto endpoints = with_.argument<std::string>("endpoints");
        opened(distkv::client::connect(endpoints, with_.timeout()));
    }
    void opened(distkv::result<distkv::client> client)
    {
        opened_.client = std::make_shared<distkv::client>(std::move(client).value());
    }
    void open()
    {
        distkv::node_options options;
        with_.read("listen", options.listen);
        with_.read("advertise", options.advertise);
        with_.read("data_dir", options.data_dir);
        with_.read("join", options.join);
        with_.read("bootstrap", options.bootstrap);
        with_.read("partitions", options.partitions);
        with_.read("replication_factor", options.replication_factor);
        with_.read("vnodes", options.vnodes);
        with_.read("bootstrap_expect", options.bootstrap_expect);
        with_.read("feature_level", options.feature_level);
        bool ephemeral = false;
        with_.read("ephemeral", ephemeral);
        bool in_memory = false;
        with_.read("in_memory", in_memory);
        options.settings = {{"ephemeral", ephemeral ? "true" : "false"}, {"in_memory", in_memory ? "true" : "false"}};
        with_.read("zone", options.zone);
        with_.read("weight", options.weight);
        with_.read("memory_limit", options.memory_limit);
        with_.read("log_budget", options.log_budget);
        with_.read("disk_reserve", options.disk_reserve);
        with_.read("snapshot_rate", options.snapshot_rate);
        with_.read("compaction_rate", options.compaction_rate);
        with_.read("heartbeat_interval_ms", options.heartbeat_interval);
        with_.read("election_timeout_ms", options.election_timeout);
        options.timeout = with_.timeout();
        opened_.node = std::make_shared<distkv::node>(distkv::node::open(options).value());
    }

    void write()
    {
        const auto directory = with_.argument<std::string>("directory"), name = with_.argument<std::string>("name");
        const auto content = with_.argument<std::string>("content");
        with_.all_read();
        if (!(std::ofstream(directory + "/" + name) << content)) {
            throw failure("there is no writing to " + directory);
        }
    }

    using verbs = std::map<std::string, void (call::*)()>;
    static const verbs &client_verbs()
    {
        static const verbs all = {
            {"put", &call::put},
            {"get", &call::get},
            {"delete", &call::erase},
            {"get_many", &call::get_many},
            {"put_many", &call::put_many},
            {"batch", &call::batch},
            {"scan", &call::scan},
            {"update", &call::update},
            {"transact", &call::transact},
            {"commit", &call::commit},
            {"close", &call::close_client},
        };
        return all;
    }
    static const verbs &node_verbs()
    {
        static const verbs all = {
            {"id", &call::id},
            {"cluster", &call::cluster},
            {"address", &call::address},
            {"client", &call::client},
            {"drain", &call::drain_node},
            {"leave", &call::leave_cluster},
            {"departed", &call::departed},
            {"close", &call::close_node},
        };
        return all;
    }
    static const verbs &other_verbs()
    {
        static const verbs all = {{"open", &call::open}, {"connect", &call::connect}, {"write", &call::write}};
        return all;
    }

    std::string verb_;
    handle on_;
    arguments with_;
    bool thin_;
    named_handles &handles_;
    bool begun_ = false;
    std::function<json()> wait_;
    std::function<void()> cancel_;
    handle opened_;
};

#endif
