// A multi-key call that has failed says so, and all() fails if one by partition has for any key.

#include <distkv.hpp>

#include "../expect.h"

int main()
try {
    auto node = distkv::node::open().value();
    const std::string address = node.address().value();
    auto client = distkv::client::connect(address, std::chrono::seconds(30)).value();
    CHECK(client.put_many({{"a", "1"}, {"b", "2"}}).all().value().size() == 2);
    const auto found = client.get_many({"b", "absent"}).all().value();
    CHECK(found.size() == 2 && *found[0] == "2" && !found[1]);
    CHECK(client.put_many({{"", "1"}}).all().error().code() == distkv::errc::invalid_argument);

    node.close().value();
    const std::chrono::milliseconds timeout(200);
    const auto put = client.put_many({{"a", "1"}, {"b", "2"}}, timeout);
    CHECK(!put.ok() && put.all().error().retryable());
    CHECK(!client.put_many_by_partition({{"a", "1"}, {"b", "2"}}, timeout).ok());
    distkv::batch batch;
    batch.erase("a").value();
    CHECK(client.batch(batch, timeout).all().error().retryable());
    CHECK(client.batch_async(batch, timeout).get().all().error().retryable());

    // An error of the whole call does not deny the writes that were applied.
    const distkv::error refused = distkv::client::connect(address, timeout).error();
    CHECK(refused.retryable() && !refused.maybe_applied());
    using revisions = distkv::answers<std::uint64_t>;
    CHECK(!distkv::result<revisions>(revisions{refused, refused}).all().error().maybe_applied());
    for (const distkv::error &failure : {refused, client.put("", "1").error()}) {
        CHECK(distkv::result<revisions>(revisions{failure, std::uint64_t{1}}).all().error().maybe_applied());
    }
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
} catch (...) {
    expect_failed(__FILE__, __LINE__, "exception", "of an unknown type");
}
