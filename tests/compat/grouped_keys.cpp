// A thin client that uses keys under `user/` and `zone/`, and compares every result with a map. It prints the final
// pairs as `distkv scan` does. Usage: grouped_keys ENDPOINTS
// With TRANSACTIONS defined, it also runs transactions.

#include <chrono>
#include <exception>
#include <iostream>
#include <map>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include <distkv.hpp>

namespace {

using model = std::map<std::string, std::string>;
using pairs = std::vector<std::pair<std::string, std::string>>;

constexpr int groups = 12;

void check(bool holds, const std::string &operation)
{
    if (!holds) {
        throw std::runtime_error("wrong result of " + operation);
    }
}

std::string group(int number) { return "user/" + std::to_string(number % groups) + "/"; }

void write_keys(const distkv::client &client, model &expected)
{
    for (int number = 0; number < groups; ++number) {
        for (const auto &key : {group(number) + "a", group(number) + "b", group(number) + "c",
                                "zone/" + std::to_string(number)}) {
            expected[key] = key;
        }
    }
    for (const auto &revision : client.put_many(expected).value()) {
        check(revision.value() != 0, "put_many");
    }
    distkv::batch batch;
    for (int number = 0; number < groups; ++number) {
        const auto prefix = group(number);
        distkv::write_options options;
        options.if_revision = client.get(prefix + "a").value().value().revision;
        client.put(prefix + "a", expected[prefix + "a"] = "put", options).value();
        check(client.put(prefix + "a", "stale", options).error().code() == distkv::errc::conflict, "if_revision");
        check(client.erase(prefix + "b").value(), "erase");
        batch.erase(prefix + "c").value();
        batch.put(prefix + "d", expected[prefix + "d"] = prefix).value();
        expected.erase(prefix + "b");
        expected.erase(prefix + "c");
    }
    bool is_erase = true;
    for (const auto &change : client.batch(batch).value()) {
        check(is_erase ? change.value().existed : change.value().revision != 0, "batch");
        is_erase = !is_erase;
    }
}

#ifdef TRANSACTIONS
// The first attempt scans a group into which another write then inserts a key, so it must be repeated.
void transact(const distkv::client &client, model &expected, int number)
{
    distkv::scan_options options;
    const auto prefix = group(number);
    options.prefix = prefix;
    const auto other = number % 2 == 0 ? prefix + "a" : group(number + 1) + "a";
    bool inserted = false;
    const auto body = [&](distkv::transaction &tx) {
        const auto count = tx.scan(options).value().size();
        if (!std::exchange(inserted, true)) {
            client.put(prefix + "e", expected[prefix + "e"] = "inserted").value();
        }
        tx.put(other, std::string(tx.get(other).value().value()) + std::to_string(count)).value();
    };
    client.transact(body).value();
    expected[other] += "3";
}
#endif

void read_keys(const distkv::client &client, const model &expected)
{
    std::vector<std::string> keys;
    for (const auto &[key, value] : expected) {
        check(std::string(client.get(key).value().value()) == value, "get " + key);
        keys.insert(keys.end(), {key, key + "-absent"});
    }
    const auto values = client.get_many(keys).value();
    for (std::size_t at = 0; at < keys.size(); at += 2) {
        check(std::string(values.at(at).value().value()) == expected.at(keys[at]), "get_many " + keys[at]);
        check(!values.at(at + 1).value(), "get_many " + keys[at + 1]);
    }
    for (const std::string prefix : {"", "user/", "user/1", "user/1/", "user/7/d"}) {
        distkv::scan_options options;
        options.prefix = prefix;
        auto scan = client.scan(options).value();
        pairs scanned;
        for (const auto &pair : scan) {
            scanned.emplace_back(pair.first, std::string(pair.second));
        }
        check(scanned == pairs(expected.lower_bound(prefix), expected.lower_bound(prefix + "~")), "scan " + prefix);
    }
}

} // namespace

int main(int argc, char **argv)
try {
    const std::vector<std::string> arguments(argv, argv + argc);
    const auto client = distkv::client::connect(arguments.at(1), std::chrono::minutes(1)).value();
    model expected;
    write_keys(client, expected);
#ifdef TRANSACTIONS
    for (int number = 0; number < groups; ++number) {
        transact(client, expected, number);
    }
#endif
    read_keys(client, expected);
    for (const auto &[key, value] : expected) {
        std::cout << key << '\t' << value << '\n';
    }
    return 0;
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
