// The worker's handlers: their failures, their concurrency and their end.

#include <atomic>
#include <chrono>
#include <stdexcept>
#include <string>

#include <distkv.hpp>

#include "../expect.h"

namespace {

constexpr std::chrono::seconds wait_timeout{60};

bool contains(const std::string &text, const char *part)
{
    return text.find(part) != std::string::npos;
}

void failures_are_recorded(const distkv::client &client)
{
    const auto queue = client.queue("failures");
    queue.put_many({"standard", "other", "latin-1", "result", "good"}).value();
    distkv::worker_options options;
    options.max_attempts = 1;
    const distkv::worker_stop stop;
    const auto handler = [&](const distkv::job &job) {
        if (job.value() == "standard") {
            throw std::out_of_range("no such user");
        }
        if (job.value() == "other") {
            throw 7;
        }
        if (job.value() == "latin-1") {
            throw std::runtime_error("caf\xe9");
        }
        if (job.value() == "good") {
            stop.request();
        }
        return client.enqueue(job.value() == "result" ? "a/b" : "next", "");
    };
    queue.work(handler, options, stop).value();
    const auto dead = queue.dead_json().value();
    for (const char *error : {"std::out_of_range: no such user", "unknown exception", "caf?", "name of a queue"}) {
        CHECK(contains(dead, error));
    }
    CHECK(queue.requeue_all().value() == 4 && contains(queue.stats_json().value(), "\"ready\":4"));
}

void an_immediate_stop_uses_no_attempts(const distkv::client &client)
{
    client.queue("a").put_many({"1", "2"}).value();
    client.queue("b").put_many({"3", "4"}).value();
    distkv::worker_options options;
    options.concurrency = 4;
    options.stop_timeout = std::chrono::hours(1);
    const distkv::worker_stop stop;
    std::atomic<int> running{0}, lost{0};
    const auto handler = [&](const distkv::job &job) {
        if (++running == 4) {
            stop.request_now();
        }
        lost += job.wait_lost(wait_timeout).value();
    };
    client.work({"a", "b"}, handler, options, stop).value();
    const auto job = client.queue("b").claim({wait_timeout}).value();
    CHECK(lost == 4 && job && job->attempts() == 1);
}

void closing_the_client_ends_the_work(const distkv::client &client)
{
    const auto queue = client.queue("closing");
    queue.put("a").value();
    const auto code = queue.work([&](const distkv::job &) { return client.close(); }).error().code();
    CHECK(code == distkv::errc::closed || code == distkv::errc::cancelled);
}

void ignore(const distkv::job &) {}

} // namespace

int main()
try {
    const auto node = distkv::node::open().value();
    const auto client = node.client().value();
    CHECK(client.queue("a/b").work(ignore).error().code() == distkv::errc::invalid_argument);
    failures_are_recorded(client);
    an_immediate_stop_uses_no_attempts(client);
    closing_the_client_ends_the_work(client);
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
} catch (...) {
    expect_failed(__FILE__, __LINE__, "exception", "of an unknown type");
}
