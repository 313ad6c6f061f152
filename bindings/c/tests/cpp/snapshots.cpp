// Snapshots, and keys from parts.

#include <exception>
#include <string>
#include <vector>

#include <distkv.hpp>

#include "../expect.h"

static void a_snapshot_ignores_later_writes(const distkv::client &client)
{
    client.put("stock/tea", "5").value();
    const auto view = client.snapshot().value();
    client.put("stock/tea", "4").value();
    client.put("stock/rice", "1").value();
    CHECK(view.get("stock/tea").value() == "5");
    CHECK(!view.get_many({"stock/rice"}).all().value().at(0));
    CHECK(view.scan({"stock/"}).value().next().value().size() == 1);
    CHECK(view.count("stock/").value() == 1);
    CHECK(client.snapshot_async().get().value().count("stock/").value() == 2);
}

static void a_key_is_made_and_taken_apart()
{
    const std::vector<distkv::key_part> parts = {"tickets", std::string("a/b"), 0, 42};
    CHECK(distkv::make_key({"tickets", "acme"}).value() == "tickets/acme/");
    CHECK(distkv::make_key(parts).value() == "tickets/a%2Fb/#a0/#b42/");
    CHECK(distkv::key_parts("tickets/a%2Fb/#a0/#b42/").value() == parts);
    CHECK(!distkv::key_parts("tickets").ok());
}

int main()
try {
    const auto node = distkv::node::open({}).value();
    a_snapshot_ignores_later_writes(node.client().value());
    a_key_is_made_and_taken_apart();
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
}
