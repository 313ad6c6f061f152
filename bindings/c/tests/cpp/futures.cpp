// Calls that are begun and looked after later. A callback runs exactly once, whatever ends its call.

#include <atomic>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include <distkv.hpp>

#include "../expect.h"

using namespace std::chrono_literals;

static constexpr auto patience = 60s;

static void verbs(const distkv::client &client)
{
    // What was passed is copied before the call returns.
    std::string mine = "value";
    distkv::write_options slowly;
    slowly.timeout = patience;
    distkv::future<std::uint64_t> put = client.put_async("key", mine, slowly);
    mine = "other";
    CHECK(put.wait_for(patience) && put.is_ready());
    const std::uint64_t revision = put.get().value();
    CHECK(put.get().error().code() == distkv::errc::invalid_argument);

    auto value = client.get_async("key").get().value();
    CHECK(value && *value == "value" && value->revision == revision);
    CHECK(client.erase_async("key").get().value());
    CHECK(!client.get_async("key").get().value());

    CHECK(client.put_many_async({{"a", "1"}, {"b", "2"}}, patience).get().value().size() == 2);
    CHECK(*client.get_many_async({"b"}).get().value().at(0).value() == "2");
    distkv::batch batch;
    batch.erase("a").value();
    CHECK(client.batch_async(batch, patience).get().value().at(0).value().existed);
    distkv::scan scan = client.scan().value();
    CHECK(scan.next_async().get().value().size() == 1 && scan.next_async().get().value().empty());

    CHECK(!client.status_json_async().get().value().empty());
    CHECK(!client.members_json_async().get().value().empty());
    CHECK(!client.ring_json_async().get().value().empty());
    CHECK(!client.plan_json_async("1").get().value().empty());
    CHECK(!client.tune_async().get().value().empty());
    const std::string nobody = "0000000000000001";
    CHECK(client.leave_async(nobody).get().error().code() == distkv::errc::not_found);
    CHECK(client.remove_async(nobody).get().error().code() == distkv::errc::not_found);
    CHECK(client.transfer_async(0, nobody).get().error().code() == distkv::errc::not_found);
}

// Nodes and clients are opened in the same way, and leave in it.
static void opening()
{
    distkv::node_options options;
    options.partitions = 4;
    distkv::node first = distkv::node::open_async(options).get().value();
    options.join.push_back(first.address().value());
    options.settings = {{"in_memory", "true"}};
    distkv::node second = distkv::node::open_async(options).get().value();
    distkv::client client = distkv::client::connect_async(first.address().value(), patience).get().value();
    client.put("key", "value").value();
    const distkv::future<void> departed = second.wait_departed_async();
    CHECK(!departed.is_ready());
    second.leave_async().get().value();
    departed.get().value();
    CHECK(distkv::client::connect_async("nowhere").get().error().code() == distkv::errc::invalid_argument);
}

// The function of an update lives for as long as it may be called, whatever becomes of the future.
static void updates(const distkv::client &client)
{
    const auto mark = std::make_shared<std::string>("!");
    const auto add = [mark](std::optional<std::string_view> old) { return std::string(old.value_or("")) + *mark; };
    CHECK(client.update_async("marks", add, patience).get().value() != 0);
    std::vector<distkv::future<std::uint64_t>> begun;
    for (int i = 0; i < 8; i++) {
        begun.push_back(client.update_async("marks", add, patience));
    }
    for (const auto &update : begun) {
        update.get().value();
    }
    CHECK(*client.get("marks").value() == "!!!!!!!!!");
    client.update_async("marks", add, patience).cancel();
    CHECK(client.update_async("", add).get().error().code() == distkv::errc::invalid_argument);
    // This one, and the one in `add`.
    while (mark.use_count() > 2) {
        std::this_thread::yield();
    }
}

static void callbacks(const distkv::node &node, const distkv::client &client)
{
    // The future may be gone before the call is over; the callback has the result. It may begin calls, and not wait.
    std::promise<std::uint64_t> revision;
    client.put_async("key", "value")
        .on_ready([&](distkv::result<std::uint64_t> put) {
            CHECK(client.get("key").error().code() == distkv::errc::would_deadlock);
            auto begun = client.get_async("key").on_ready([&revision, put](auto got) {
                revision.set_value(got.value()->revision == put.value() ? put.value() : 0);
            });
            CHECK(begun.ok());
        })
        .value();
    CHECK(revision.get_future().get() != 0);

    // A call that could not begin tells that in the same way.
    distkv::read_options impossible;
    impossible.timeout = 0ms;
    distkv::errc refused = distkv::errc::ok;
    auto never = client.get_async("key", impossible);
    CHECK(never.is_ready());
    never.on_ready([&](auto got) { refused = got.error().code(); }).value();
    CHECK(refused == distkv::errc::invalid_argument);

    // Some of these are over by now, some are cancelled, and the others end with the node.
    std::atomic<int> ended = 0;
    std::vector<distkv::future<std::uint64_t>> puts;
    for (int i = 0; i < 200; i++) {
        puts.push_back(client.put_async("key", "value"));
        puts.back().on_ready([&ended](auto) { ended++; }).value();
        CHECK(puts.back().on_ready([](auto) { CHECK(!"a second callback"); }).error().code() ==
              distkv::errc::invalid_argument);
        if (i % 2 == 0) {
            puts.back().cancel();
        }
    }
    node.close().value();
    CHECK(ended == 200);
}

int main()
{
    distkv::node node = distkv::node::open().value();
    distkv::client client = node.client().value();
    verbs(client);
    updates(client);
    opening();
    callbacks(node, client);
}
