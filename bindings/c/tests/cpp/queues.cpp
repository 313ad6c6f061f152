// The queue wrapper, the lifetime of jobs, and their asynchronous calls.

#include <chrono>
#include <exception>
#include <optional>
#include <string>
#include <utility>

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

} // namespace

int main()
try {
    const auto node = distkv::node::open().value();
    auto client = node.client().value();
    const auto queue = client.queue("mail");
    const auto moved = std::move(client);
    jobs(queue);

    const distkv::job none(nullptr);
    CHECK(none.id().empty() && none.value().empty() && none.attempts() == 0 && none.is_lost());
    CHECK(none.ack().error().code() == distkv::errc::invalid_argument);
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
}
