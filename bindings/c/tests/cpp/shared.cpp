// A store ends with its client, and a shared store outlives its first host. Runs in an empty directory.

#include <chrono>
#include <exception>
#include <optional>

#include <distkv.hpp>

#include "../expect.h"

namespace {

constexpr std::chrono::seconds timeout(60);

void reopen()
{
    distkv_client *unused = nullptr;
    NULL_NAMED("data_dir", distkv_client_open_store(nullptr, nullptr, &unused));
    NULL_NAMED("client", distkv_client_open_store("own", nullptr, nullptr));

    auto first = distkv::client::open("own", {{"partitions", "1"}}).value();
    CHECK(first.increment("runs", 1, timeout).value() == 1);
    CHECK(!distkv::client::open("own").ok());
    auto close_in_callback = [&first](auto) {
        CHECK(!first.close().ok());
        return std::string("value");
    };
    first.update_async("key", close_in_callback, timeout).get().value();
    first.close().value();
    CHECK(distkv::client::open_async("own").get().value().increment("runs", 1, timeout).value() == 2);
    CHECK(distkv::client::open("own").value().increment("runs", 1, timeout).value() == 3);
}

void run()
{
    distkv_client *unused = nullptr;
    NULL_NAMED("data_dir", distkv_client_open_shared(nullptr, nullptr, &unused));
    NULL_NAMED("client", distkv_client_open_shared("data", nullptr, nullptr));

    std::optional<distkv::client> host = distkv::client::open_shared("data", {{"partitions", "2"}}).value();
    auto other = distkv::client::open_shared_async("data").get().value();
    host->put("key", "value", {timeout}).value();
    host.reset();
    auto found = other.get("key", {timeout}).value();
    CHECK(found && *found == "value");
}

} // namespace

int main()
{
    try {
        reopen();
        run();
    } catch (const std::exception &error) {
        expect_failed(__FILE__, __LINE__, "run", error.what());
    }
}
