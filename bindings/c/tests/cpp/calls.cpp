// What a program in C++ may pass, what it gets, and how it learns of errors.

#include <algorithm>
#include <array>
#include <map>
#include <string>
#include <type_traits>
#include <vector>

#include <distkv.hpp>

#include "../expect.h"

using namespace std::chrono_literals;
using namespace std::string_literals;
using namespace std::string_view_literals;

// For valgrind, under which everything takes longer.
static constexpr auto patience = 60s;

static_assert(!std::is_copy_constructible_v<distkv::node> && std::is_nothrow_move_constructible_v<distkv::node>);
static_assert(!std::is_copy_constructible_v<distkv::client> && std::is_nothrow_move_constructible_v<distkv::client>);
static_assert(!std::is_copy_constructible_v<distkv::scan> && std::is_nothrow_move_constructible_v<distkv::scan>);
static_assert(!std::is_copy_constructible_v<distkv::batch> && std::is_nothrow_move_constructible_v<distkv::batch>);
static_assert(!std::is_copy_constructible_v<distkv::future<bool>>);
static_assert(std::is_copy_constructible_v<distkv::value> && std::is_copy_constructible_v<distkv::error>);

// The error that a call throws.
template <class Call>
static distkv::error thrown(Call call)
{
    try {
        call();
    } catch (const distkv::error &error) {
        return error;
    }
    return {};
}

static void bytes(const distkv::client &client)
{
    const std::vector<std::uint8_t> numbers = {0, 255, 0};
    const std::array<std::byte, 2> raw = {std::byte{1}, std::byte{0}};
    client.put("text", "a").value();
    client.put("string"s, "a\0b"s).value();
    client.put("view"sv, ""sv).value();
    client.put(numbers, raw).value();
    client.put({numbers.data(), 1}, "pointer").value();

    CHECK(*client.get("text").value() == "a");
    CHECK(*client.get("string").value() == "a\0b"sv);
    CHECK(client.get("view").value()->empty());
    CHECK(*client.get(numbers).value() == "\1\0"sv);
    CHECK(*client.get("\0"sv).value() == "pointer");
    CHECK(!client.get("absent").value().has_value());

    // What came out of the store goes in again, and a copy shows the same memory.
    distkv::value value = client.get("string").value().value(), copy = value;
    client.put("copy", value).value();
    CHECK(*client.get("copy").value() == copy && value.data() == copy.data());
    CHECK(value.consistency == distkv::consistency::linearizable);
}

static void errors(const distkv::client &client)
{
    const std::uint64_t first = client.put("key", "1").value();
    distkv::write_options once;
    once.if_absent = true;
    distkv::result<std::uint64_t> again = client.put("key", "2", once);
    CHECK(!again.ok() && again.error().code() == distkv::errc::conflict && again.error().revision() == first);
    CHECK(!again.error().retryable() && !again.error().maybe_applied());

    distkv::error error = thrown([&] { client.put("key", "2", once).value(); });
    CHECK(error.code() == distkv::errc::conflict && error.revision() == first);
    CHECK(error.what() == std::string(again.error().what()) && *error.what() != '\0');

    CHECK(client.get("key").error().code() == distkv::errc::ok);
    CHECK(client.get("").error().code() == distkv::errc::invalid_argument);

    // A setting that is refused fails the call that it was for, and so does a condition that does not hold.
    distkv::write_options options;
    options.timeout = 0ms;
    CHECK(client.put("key", "2", options).error().code() == distkv::errc::invalid_argument);
    CHECK(client.put_async("key", "2", options).get().error().code() == distkv::errc::invalid_argument);
    options.timeout = patience;
    options.if_revision = first;
    CHECK(client.erase("key", options).value());
    CHECK(!client.erase("key").value());
    CHECK(client.erase("key", options).error().revision() == 0);
}

static void updates(const distkv::client &client)
{
    auto increment = [](std::optional<std::string_view> old) {
        return std::to_string(old ? std::stoi(std::string(*old)) + 1 : 1);
    };
    client.update("number", increment, patience).value();
    const std::uint64_t revision = client.update("number", increment, patience).value();
    CHECK(*client.get("number").value() == "2" && client.get("number").value()->revision == revision);

    auto nothing = [](std::optional<std::string_view>) -> std::optional<std::string> { return std::nullopt; };
    CHECK(client.update("number", nothing).value() == 0);

    // What the function throws comes out, and nothing is changed.
    client.put("number", "no number").value();
    bool caught = false;
    try {
        client.update("number", increment).value();
    } catch (const std::invalid_argument &) {
        caught = true;
    }
    CHECK(caught && *client.get("number").value() == "no number");
}

/// Keys that are gone as soon as the next one is made.
struct made {
    int nth;
    std::string operator*() const { return "made/as it goes, and too long to lie in the string itself/" + std::to_string(nth); }
    made &operator++()
    {
        ++nth;
        return *this;
    }
    bool operator!=(const made &other) const { return nth != other.nth; }
};

struct making {
    made begin() const { return {0}; }
    made end() const { return {3}; }
};

static void many(const distkv::client &client)
{
    const std::map<std::string, std::string> pairs = {{"many/a", "1"}, {"many/b", "2"}};
    for (const auto &revision : client.put_many(pairs, patience).value()) {
        CHECK(revision.value() != 0);
    }
    CHECK(client.put_many({{"many/c", "3"}, {"many/d", "4"}}).value().size() == 2);

    auto values = client.get_many({"many/d", "many/absent", "many/a"}).value();
    CHECK(values.size() == 3 && *values[0].value() == "4" && !values[1].value() && *values[2].value() == "1");
    values = client.get_many(std::vector<std::string>{"many/b"}).value();
    CHECK(values.size() == 1 && *values[0].value() == "2" && values[0].value()->revision != 0);
    client.put(*made{1}, "made").value();
    values = client.get_many(making{}).value();
    CHECK(values.size() == 3 && !values[0].value() && *values[1].value() == "made" && !values[2].value());
    CHECK(client.get_many({"many/a", ""}).error().code() == distkv::errc::invalid_argument);

    distkv::batch batch;
    batch.put("many/e", "5").value();
    batch.erase("many/d").value();
    batch.erase("many/absent").value();
    CHECK(batch.put("", "?").error().code() == distkv::errc::invalid_argument);
    auto changes = client.batch(batch, patience).value();
    CHECK(changes.size() == 3 && changes[0].value().revision != 0);
    CHECK(changes[1].value().existed && !changes[2].value().existed);
}

static void scans(const distkv::client &client)
{
    distkv::scan_options options;
    options.prefix = "many/";
    std::string found;
    for (const auto &[key, value] : client.scan(options).value()) {
        found.append(key).append("=").append(value).append(" ");
        CHECK(value.revision != 0);
    }
    CHECK(found == "many/a=1 many/b=2 many/c=3 many/e=5 ");

    options.reverse = true;
    options.limit = 1;
    distkv::scan scan = client.scan(options).value();
    distkv::scan::page page = scan.next().value();
    CHECK(page.size() == 1 && page[0].first == "many/e");
    CHECK(scan.next().value().empty() && scan.begin() == scan.end());

    // More than a page has, and through the algorithms of the standard library.
    distkv::batch batch;
    for (int i = 0; i < 3000; i++) {
        batch.put("page/" + std::to_string(10000 + i), "").value();
    }
    client.batch(batch, 60s).all().value();
    options = {};
    options.prefix = "page/";
    options.keys_only = true;
    scan = client.scan(options).value();
    const std::vector<distkv::scan::pair> all(scan.begin(), scan.end());
    CHECK(all.size() == 3000 && all.front().first == "page/10000" && all.back().first == "page/12999");
    CHECK(std::is_sorted(all.begin(), all.end(), [](auto &a, auto &b) { return a.first < b.first; }));

    options.start = "page/12998";
    scan = client.scan(options).value();
    CHECK(std::vector<distkv::scan::pair>(scan.begin(), scan.end()).size() == 2);
}

static void administration(const distkv::node &node, const distkv::client &client)
{
    const std::string id = node.id().value();
    CHECK(id.size() == 16 && node.cluster().value().size() == 32);
    for (const std::string &json : {client.status_json().value(), client.members_json().value(),
                                    client.ring_json().value(), client.plan_json("1:rack").value()}) {
        CHECK(json.find(id) != std::string::npos);
    }
    distkv::tuning tuning;
    tuning.paused = true;
    tuning.dead_node_timeout = 20min;
    const std::string tuned = client.tune(tuning).value();
    CHECK(tuned.find("\"paused\":true") != std::string::npos && tuned.find("1200000") != std::string::npos);
    const std::string nobody = "0000000000000001";
    CHECK(client.leave(nobody).error().code() == distkv::errc::not_found);
    CHECK(client.remove(nobody, true).error().code() == distkv::errc::not_found);
    CHECK(client.transfer(0, nobody).error().code() == distkv::errc::not_found);
    client.finalize_upgrade().value();
    client.finalize_upgrade_async().get().value();
    CHECK(!node.wait_departed(1ms).value());
}

// What outlives what, and what is left of a handle that was moved from or closed.
static void lifetimes()
{
    distkv::node_options options;
    options.partitions = 1;
    distkv::node node = distkv::node::open(options).value();
    distkv::client client = distkv::client::connect(node.address().value(), patience).value();
    client.put("key", "value").value();
    distkv::value value = *client.get("key").value();
    distkv::scan scan = client.scan().value();
    auto first = scan.begin();

    distkv::client moved = std::move(client);
    CHECK(client.get("key").error().code() == distkv::errc::invalid_argument);
    moved.close().value();
    CHECK(moved.get("key").error().code() == distkv::errc::closed);
    node.close().value();
    CHECK(node.client().error().code() == distkv::errc::closed);
    node = distkv::node::open(options).value();
    CHECK(value == "value" && first->first == "key" && first->second == "value");

    distkv::node_options named;
    named.settings = {{"partitions", "2"}, {"zone", "east"}};
    distkv::node zoned = distkv::node::open(named).value();
    const std::string zoned_address = zoned.address().value();
    distkv::client remote = distkv::client::connect(zoned_address, {}, {{"timeout", "60"}}).value();
    CHECK(remote.members_json().value().find("east") != std::string::npos);
    CHECK(distkv::client::connect_async(zoned_address, {}, {{"timeuot", "60"}}).get().error().code() ==
          distkv::errc::invalid_argument);

    options.partitions = 3;
    CHECK(thrown([&] { distkv::node::open(options).value(); }).code() == distkv::errc::invalid_argument);
    CHECK(distkv::client::connect("nowhere").error().code() == distkv::errc::invalid_argument);
}

int main()
{
    distkv::node node = distkv::node::open().value();
    distkv::client client = node.client().value();
    bytes(client);
    errors(client);
    updates(client);
    many(client);
    scans(client);
    administration(node, client);
    lifetimes();
}
