// The same headers without exceptions: results are asked, and `value` ends the process where there is none.

#include <csignal>
#include <string>

#include <sys/wait.h>
#include <unistd.h>

#include <distkv.hpp>

#include "../expect.h"

#if defined(__cpp_exceptions)
#error "to be compiled with -fno-exceptions"
#endif

int main()
{
    distkv::result<distkv::node> node = distkv::node::open();
    CHECK(node.ok());
    distkv::result<distkv::client> client = node.value().client();
    CHECK(client.ok() && client.value().put("key", "value").ok());
    auto got = client.value().get("key");
    CHECK(got.ok() && got.value() && *got.value() == "value");
    auto added =
        client.value().update("key", [](std::optional<std::string_view> old) { return std::string(*old) + "!"; });
    CHECK(added.ok());

    auto scan = client.value().scan();
    CHECK(scan.ok());
    auto page = scan.value().next();
    CHECK(page.ok() && page.value().size() == 1 && page.value()[0].second == "value!");

    // A failed result aborts a transaction.
    auto aborted = client.value().transact([](distkv::transaction &tx) -> distkv::result<int> {
        CHECK(tx.erase("key").ok());
        return tx.get("").error();
    });
    CHECK(aborted.error().code() == distkv::errc::invalid_argument && client.value().count().value() == 1);
    CHECK(client.value().transact([](distkv::transaction &tx) { return tx.put("other", "value"); }).ok());
    CHECK(client.value().count().value() == 2);

    // A failed result fails a job's attempt.
    const auto queue = client.value().queue("mail");
    const distkv::worker_stop stop;
    distkv::worker_options options;
    options.max_attempts = 1;
    const auto handler = [&](const distkv::job &) {
        stop.request();
        return client.value().get("");
    };
    CHECK(queue.put("a").ok() && queue.work(handler, options, stop).ok() && queue.requeue_all().value() == 1);

    // In a child, the handles of its parent answer so.
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        CHECK(client.value().get("key").error().code() == distkv::errc::forked);
        client.value().get("key").value();
        _exit(0);
    }
    int status = 0;
    CHECK(waitpid(child, &status, 0) == child && WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}
