// A backup is verified and restored both ways with its keys and revisions. Runs in an empty directory.

#include <chrono>
#include <cstdint>
#include <exception>
#include <filesystem>
#include <map>
#include <string>

#include <distkv.hpp>

#include "../expect.h"

namespace {

using revisions = std::map<std::string, std::uint64_t>;
constexpr std::chrono::seconds timeout(60);
constexpr std::uint64_t revision_floor = std::uint64_t{1} << 60;

void check_restored(const distkv::client &client, const revisions &expected)
{
    for (const auto &[key, revision] : expected) {
        auto found = client.get(key, {timeout}).value();
        CHECK(found && *found == key && found->revision == revision);
    }
    CHECK(client.put("new", "value", {timeout}).value() > revision_floor);
}

void run()
{
    distkv::node_options options;
    options.partitions = 2;
    auto source_node = distkv::node::open(options).value();
    auto source = source_node.client().value();
    revisions expected;
    for (int i = 0; i < 20; i++) {
        std::string key = "key/" + std::to_string(i);
        expected[key] = source.put(key, key, {timeout}).value();
    }
    CHECK(!source.create_token("root").value().empty());
    std::string summary = source.backup("store.backup", {0, timeout}).value();
    CHECK(summary.find("\"keys\":20,") != std::string::npos);
    CHECK(distkv::verify_backup_async("store.backup").get().value() == summary);

    source.backup_async("truncated.backup", {{}, timeout}).get().value();
    std::filesystem::resize_file("truncated.backup", std::filesystem::file_size("truncated.backup") - 1);
    CHECK(distkv::verify_backup("truncated.backup").error().code() == distkv::errc::corruption);

    distkv::restore_options restore;
    restore.revision_floor = revision_floor;
    restore.timeout = timeout;
    // The backup has a token, so the caller must choose.
    CHECK(distkv::restore("store.backup", "unused", restore).error().code() == distkv::errc::invalid_argument);
    restore.keep_tokens = false;
    auto truncated = distkv::restore_async("truncated.backup", "unused", restore).get();
    CHECK(truncated.error().code() == distkv::errc::corruption);
    CHECK(source.restore_async("store.backup", restore).get().error().code() == distkv::errc::invalid_argument);
    auto memory_node = distkv::node::open(options).value();
    auto memory = memory_node.client().value();
    CHECK(memory.restore("store.backup", restore).value() == summary);
    check_restored(memory, expected);

    // The node opens only if the directory has the requested partition count.
    restore.partitions = options.partitions = 4;
    CHECK(distkv::restore("store.backup", "restored", restore).value() == summary);
    options.data_dir = "restored";
    auto disk_node = distkv::node::open(options).value();
    check_restored(disk_node.client().value(), expected);
}

} // namespace

int main()
{
    try {
        run();
    } catch (const std::exception &error) {
        expect_failed(__FILE__, __LINE__, "exception", error.what());
    }
}
