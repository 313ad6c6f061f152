// Coordination: destructors, moves, chrono durations, loops over a watch, and the asynchronous forms.

#include <chrono>
#include <exception>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include <distkv.hpp>

#include "../expect.h"

using namespace std::chrono_literals;
using distkv::errc;

static void a_lock_excludes_other_threads(const distkv::client &client)
{
    std::vector<std::thread> threads(3);
    client.put("counter", "").value();
    for (auto &thread : threads) {
        thread = std::thread([&client] {
            for (int round = 0; round < 4; round++) {
                const auto lock = client.lock("counter", 10min).value();
                const std::string count(client.get("counter").value().value_or(distkv::value()));
                distkv::put_options fenced;
                fenced.fence = lock.fence();
                client.put_with("counter", count + "x", fenced).value();
            }
        });
    }
    for (auto &thread : threads) {
        thread.join();
    }
    CHECK(client.get("counter").value() == std::string(12, 'x'));
}

static void destructors_release_and_revoke(const distkv::client &client)
{
    distkv::put_options options;
    try {
        auto first = client.lock("scope", 10min).value();
        const auto lock = std::move(first);
        const auto lease = client.lease(10min).value();
        options.fence = lock.fence();
        options.lease = lease.id();
        client.put_with_async("leased", "1", options).get().value();
        CHECK(lease.ttl() == 10min && !lock.wait_lost(0ms).value() && !lease.wait_lost(1ms).value());
        CHECK(client.lock("scope", 10min, 0ms).error().code() == errc::conflict);
        throw std::domain_error("leaves the scope");
    } catch (const std::domain_error &) {
        CHECK(!client.get("leased").value() && client.try_lock("scope").value());
    }
    options.lease.reset();
    CHECK(client.put_with("leased", "2", options).error().code() == errc::conflict);
}

static void a_ttl_must_be_positive(const distkv::client &client)
{
    for (const auto ttl : {0ms, -1ms, std::chrono::milliseconds::min(), std::chrono::milliseconds::max()}) {
        for (const auto &error : {client.put_with("ttl", "1", {ttl}).error(), client.set_ttl("ttl", ttl).error(),
                                  client.lease(ttl).error(), client.lock("ttl", ttl).error()}) {
            CHECK(error.code() == errc::invalid_argument && std::string(error.what()).find("ttl") != std::string::npos);
        }
    }
    // More milliseconds than fit in 32 bits.
    client.put_with("ttl", "1", {24h * 365}).value();
    CHECK(client.ttl("ttl").value().value_or(distkv::key_ttl()).remaining > 24h * 364);
}

static void a_loop_ends_on_close_and_throws_errors(const distkv::node &node, const distkv::client &client)
{
    distkv::watch_options options;
    options.key = "loop";
    const auto watch = client.watch(options).value();
    for (const char *value : {"1", "2"}) {
        client.put("loop", value).value();
    }
    client.erase("loop").value();

    std::vector<distkv::event> seen;
    for (const auto &event : watch) {
        seen.push_back(event);
        break;
    }
    std::thread closer;
    for (const auto &event : watch) {
        seen.push_back(event);
        if (!event.value()) {
            closer = std::thread([&watch] { watch.close().value(); });
        }
    }
    closer.join();
    CHECK(seen.size() == 3 && seen[0].value() == "1" && seen[1].value() == "2" && seen[2].key() == "loop");
    CHECK(seen[0].revision() < seen[1].revision() && !watch.cursor().value().empty());

    const auto other = node.client().value();
    errc thrown = errc::ok;
    options.cursor = seen[1].cursor();
    try {
        for (const auto &event : other.watch(options).value()) {
            CHECK(!event.value());
            other.close().value();
        }
    } catch (const distkv::error &error) {
        thrown = error.code();
    }
    CHECK(thrown == errc::closed);
}

static void asynchronous_ttls_and_leases(const distkv::client &client)
{
    const auto lease = client.lease_async(10min).get().value();
    distkv::put_options leased;
    leased.lease = lease.id();
    const auto revision = client.put_with("async", "1", leased).value();
    auto ttl = client.ttl_async("async").get().value();
    CHECK(ttl && ttl->leased && ttl->revision == revision);
    client.revoke_lease_async(lease.id()).get().value();
    CHECK(!client.ttl_async("async").get().value());
    client.revoke_lease(lease.id()).value();
    lease.revoke_async().get().value();
    lease.wait_lost_async().get().value();

    client.put("async", "2").value();
    CHECK(client.set_ttl_async("async", 1h).get().value());
    ttl = client.ttl("async").value();
    CHECK(ttl && ttl->remaining > 30min && !ttl->leased);
    CHECK(client.set_ttl_async("async", std::nullopt).get().value());
    ttl = client.ttl("async").value();
    CHECK(ttl && !ttl->remaining);
}

static void asynchronous_locks_and_watches(const distkv::client &client)
{
    distkv::watch_options options;
    options.prefix = "fenced/";
    const auto watch = client.watch_async(options).get().value();
    CHECK(!watch.try_next().value() && !watch.next(0ms).value());

    const auto lock = client.lock_async("async", 10min).get().value();
    CHECK(!client.try_lock_async("async").get().value());
    distkv::batch writes;
    writes.put_with("fenced/a", "1", 1h).value();
    client.commit_with_async({}, writes, lock.fence()).get().value();
    watch.ready_async().get().value();
    const auto event = watch.try_next().value();
    CHECK(event && event->key() == "fenced/a");
    CHECK(lock.release_async().get().value());
    lock.wait_lost_async().get().value();
    CHECK(client.erase_with_async("fenced/a", lock.fence()).get().error().code() == errc::conflict);
    CHECK(client.commit_with_async({}, writes, lock.fence()).get().error().code() == errc::conflict);

    const auto leadership = client.campaign_async("async", "me", 10min).get().value();
    const auto leader = client.leader_async("async").get().value();
    CHECK(leader && *leader == "me" && leader->revision == leadership.token());
    CHECK(client.observe_async("async").get().value().begin()->revision() == leadership.token());
}

static void asynchronous_options_and_renewal(const distkv::client &client)
{
    const auto lock = client.lock_with_async("options", {10min, "nightly", true}).get().value();
    CHECK(!client.try_lock_with_async("options", {}).get().value());
    const std::string record(client.get("_locks/options").value().value_or(distkv::value()));
    CHECK(record.find("nightly") != std::string::npos);
    lock.renew_async().get().value();

    const auto leadership = client.campaign_with_async("options", "me", {500ms, {}, true}).get().value();
    const auto lease = client.lease_with_async({500ms, true}).get().value();
    CHECK(leadership.wait_lost(1min).value() && lease.wait_lost(1min).value());
    CHECK(lease.renew_async().get().error().code() == errc::not_found);
}

int main()
try {
    distkv::node_options options;
    options.partitions = 4;
    const auto node = distkv::node::open(options).value();
    const auto client = node.client().value();
    a_lock_excludes_other_threads(client);
    destructors_release_and_revoke(client);
    a_ttl_must_be_positive(client);
    a_loop_ends_on_close_and_throws_errors(node, client);
    asynchronous_ttls_and_leases(client);
    asynchronous_locks_and_watches(client);
    asynchronous_options_and_renewal(client);
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
}
