// The queue wrapper, the lifetime of jobs, and their asynchronous calls.

#include <chrono>
#include <exception>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <distkv.hpp>

#include "../expect.h"

namespace {

distkv::job claim(const distkv::queue &queue)
{
    distkv::claim_options options;
    options.wait = std::chrono::seconds(60);
    options.ttl = std::chrono::seconds(600);
    options.max_attempts = 2;
    auto job = queue.claim_async(options).get().value();
    CHECK(job.has_value());
    return std::move(*job);
}

void jobs(const distkv::queue &queue)
{
    const std::string id = queue.put("a").value();
    CHECK(claim(queue).attempts() == 1); // the destructor retries it
    claim(queue).retry_async().get().value();
    CHECK(queue.dead_json().value().find(id) != std::string::npos);
    CHECK(queue.stats_json().value().find("\"dead\":1") != std::string::npos);
    CHECK(queue.requeue_async(id).get().value());

    // Destroying a job does not retry it while its acknowledgement is in flight.
    const auto acknowledged = claim(queue).ack_async();
    acknowledged.get().value();
    CHECK(!queue.erase(id).value());

    const auto waiting = queue.claim_async();
    waiting.cancel();
    CHECK(waiting.get().error().code() == distkv::errc::cancelled);
    queue.put_async("b").get().value();
    CHECK(claim(queue).value() == "b");
}

void attempts(const distkv::queue &queue)
{
    const std::string id = queue.put_once("a", "key").value();
    CHECK(queue.put_once_async("b", "key").get().value() == id);
    CHECK(queue.claim_async().wait_for(std::chrono::seconds(60))); // the job is never taken
    claim(queue).release_async().get().value();
    CHECK(claim(queue).attempts() == 1);
    claim(queue).fail_async("not \xff UTF-8").get().value();
    CHECK(queue.dead_json().value().find("not \xef\xbf\xbd UTF-8") != std::string::npos);
    CHECK(queue.requeue_all_async().get().value() == 1);
}

void many(const distkv::queue &queue)
{
    CHECK(queue.put_many({}).value().empty());
    const auto first = queue.put_many({"a", "b"}).value();
    const auto second = queue.put_many_async(std::vector<std::string>{"c"}).get().value();
    CHECK(first.size() == 2 && second.size() == 1);
    for (const std::string &id : {first[0], first[1], second[0]}) {
        CHECK(claim(queue).id() == id);
    }
}

} // namespace

int main()
try {
    const auto node = distkv::node::open().value();
    auto client = node.client().value();
    const auto queue = client.queue("mail");
    const auto moved = std::move(client);
    jobs(queue);
    attempts(moved.queue("attempts"));
    many(moved.queue("many"));

    const distkv::job none(nullptr);
    CHECK(none.id().empty() && none.value().empty() && none.attempts() == 0 && none.is_lost());
    CHECK(none.ack().error().code() == distkv::errc::invalid_argument);
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
}
