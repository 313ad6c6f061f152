// Transactions: concurrent transfers, exceptions, result types, and the asynchronous forms.

#include <chrono>
#include <exception>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include <distkv.hpp>

#include "../expect.h"

static constexpr std::chrono::seconds timeout(120);

static std::string account(int number)
{
    return "bank/" + std::to_string(number % 4);
}

static int balance(const std::optional<distkv::bytes> &value)
{
    return value ? std::stoi(std::string(*value)) : 0;
}

static void concurrent_transfers_lose_no_update(const distkv::client &client)
{
    std::vector<std::thread> threads(4);
    for (int i = 0; i < 4; i++) {
        client.increment(account(i), 100, timeout).value();
    }
    for (int i = 0; i < 4; i++) {
        const auto transfer = [from = account(i), to = account(i + 1), amount = i + 1](distkv::transaction &tx) {
            tx.put(from, std::to_string(balance(tx.get(from).value()) - amount)).value();
            tx.put(to, std::to_string(balance(tx.get(to).value()) + amount)).value();
            int total = 0;
            for (const auto &pair : tx.scan_async().get().value()) {
                total += balance(pair.second);
            }
            return total;
        };
        threads[i] = std::thread([&client, transfer] {
            for (int round = 0; round < 10; round++) {
                CHECK(client.transact(transfer, timeout).value() == 400);
            }
        });
    }
    for (auto &thread : threads) {
        thread.join();
    }
    for (int i = 0; i < 4; i++) {
        CHECK(balance(client.get(account(i), {timeout}).value()) == (i == 0 ? 130 : 90));
    }
}

static void an_exception_is_rethrown_and_commits_nothing(const distkv::client &client)
{
    std::string caught;
    const auto fail = [](distkv::transaction &tx) {
        tx.put("lost", "1").value();
        throw std::domain_error("insufficient funds");
    };
    try {
        static_cast<void>(client.transact(fail, timeout));
    } catch (const std::domain_error &error) {
        caught = error.what();
    }
    CHECK(caught == "insufficient funds" && !client.get("lost", {timeout}).value());
}

static void an_exception_after_inconsistent_reads_is_retried(const distkv::client &client)
{
    const auto read_both = [&](distkv::transaction &tx) {
        const int first = balance(tx.get_async("x").get().value());
        if (first == 0) {
            client.put_many({{"x", "1"}, {"y", "1"}}, timeout).all().value();
        }
        if (balance(tx.get_many_async({"y"}).get().value().at(0)) != first) {
            throw std::logic_error("x and y differ");
        }
        return std::make_unique<int>(first);
    };
    CHECK(*client.transact(read_both, timeout).value() == 1);
}

static void a_loop_on_inconsistent_reads_is_retried(const distkv::client &client)
{
    int runs = 0;
    const auto body = [&](distkv::transaction &tx) {
        const int first = balance(tx.get("loop/a").value());
        if (++runs == 1) {
            client.increment("loop/a", 1, timeout).value();
            client.increment("loop/b", 1, timeout).value();
        }
        while (first != balance(tx.get("loop/b").value())) {
        }
    };
    CHECK(client.transact(body, timeout).ok() && runs == 2);
}

static void asynchronous_forms(const distkv::client &client)
{
    distkv::checks checks;
    distkv::batch writes;
    checks.absent("async/other").value();
    checks.absent("async/key").value();
    writes.put("async/key", "1").value();
    CHECK(client.commit_async(checks, writes, timeout).get().value().at(0).revision > 0);
    CHECK(client.commit_async(checks, writes, timeout).get().error().failed_check() == 1U);

    // A check that was refused must not be left out silently.
    distkv::checks incomplete;
    CHECK(!incomplete.absent(std::string(20000, 'k')).ok());
    CHECK(!client.commit(incomplete, writes, timeout).ok());
    CHECK(!client.put("async/key", "2", {timeout, 0}).error().failed_check());
    CHECK(client.increment("async/key").value() == 2);
    CHECK(client.count_async("async/", {timeout}).get().value() == 1);
    CHECK(client.erase_prefix_async("async/", false, timeout).get().value() == 1);
}

int main()
try {
    distkv::node_options options;
    options.partitions = 8;
    const auto node = distkv::node::open(options).value();
    const auto client = node.client().value();
    concurrent_transfers_lose_no_update(client);
    an_exception_is_rethrown_and_commits_nothing(client);
    an_exception_after_inconsistent_reads_is_retried(client);
    a_loop_on_inconsistent_reads_is_retried(client);
    asynchronous_forms(client);
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
}
