// A shared store outlives its first host. Runs in an empty directory.

#include <chrono>
#include <exception>
#include <optional>

#include <distkv.hpp>

#include "../expect.h"

namespace {

constexpr std::chrono::seconds timeout(60);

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
        run();
    } catch (const std::exception &error) {
        expect_failed(__FILE__, __LINE__, "run", error.what());
    }
}
