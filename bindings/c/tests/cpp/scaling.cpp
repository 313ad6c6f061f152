// A partition splits without losing keys, and the scaling settings can be changed.

#include <chrono>
#include <exception>
#include <map>
#include <string>
#include <thread>

#include <distkv.hpp>

#include "../expect.h"

namespace {

constexpr std::chrono::seconds timeout(60);

bool contains(const std::string &json, const char *part)
{
    return json.find(part) != std::string::npos;
}

void split(const distkv::client &client)
{
    std::map<std::string, std::string> pairs;
    for (int i = 0; i < 20; i++) {
        pairs["key/" + std::to_string(i)] = std::to_string(i);
    }
    client.put_many(pairs, timeout).all().value();

    client.split(0, timeout).value();
    const auto deadline = std::chrono::steady_clock::now() + 2 * timeout;
    for (const char *half : {R"({"partition":1,"root":0,)", R"({"partition":2,"root":0,)"}) {
        while (!contains(client.scaling_json(timeout).value(), half)) {
            CHECK(std::chrono::steady_clock::now() < deadline);
            std::this_thread::sleep_for(std::chrono::milliseconds(20));
        }
    }
    for (const auto &[key, value] : pairs) {
        CHECK(*client.get(key, {timeout}).value() == value);
    }
    CHECK(client.split_async(99, timeout).get().error().code() == distkv::errc::not_found);
}

void by_partition(const distkv::client &client)
{
    CHECK(client.put_many_by_partition({{"a", "1"}, {"b", "2"}}, timeout).value()[1].value() > 0);
    CHECK(client.put_many_by_partition_async({{"c", "3"}}, timeout).get().value()[0].value() > 0);
    distkv::batch changes;
    changes.erase("a").value();
    CHECK(client.batch_by_partition(changes, timeout).value()[0].value().existed);
    CHECK(!client.batch_by_partition_async(changes, timeout).get().value()[0].value().existed);
    auto found = client.get_many_by_partition({"a", "b", "c"}, {timeout}).value();
    CHECK(!found[0].value() && *found[1].value() == "2");
    CHECK(*client.get_many_by_partition_async({"c"}, {timeout}).get().value()[0].value() == "3");
}

void rescale(const distkv::client &client)
{
    distkv::scaling_options options{5, false, 2 << 20, timeout};
    const char *changed = R"({"replication_factor":5,"auto_split":false,"split_size":2097152)";
    CHECK(contains(client.plan_scaling_json("1", "", options).value(), "new-1"));
    CHECK(contains(client.plan_scaling_json_async("", "", options).get().value(), R"("splits":[])"));
    CHECK(contains(client.rescale(options).value(), changed));
    CHECK(contains(client.scaling_json_async(timeout).get().value(), changed));
    options.replication_factor = 10;
    CHECK(client.rescale_async(options).get().error().code() == distkv::errc::invalid_argument);
}

} // namespace

int main()
{
    try {
        distkv::node_options options;
        options.partitions = 1;
        auto node = distkv::node::open(options).value();
        auto client = node.client().value();
        split(client);
        by_partition(client);
        rescale(client);
    } catch (const std::exception &error) {
        expect_failed(__FILE__, __LINE__, "exception", error.what());
    }
}
