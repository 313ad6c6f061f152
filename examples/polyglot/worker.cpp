// A job queue worker that is also a member of the cluster that stores the queue.
//
//     worker DIRECTORY SECRET_FILE [MEMBER...]
//
// The worker claims a job, and commits its result together with the acknowledgement. README.md describes the protocol. The
// Python, Kotlin and Swift workers are the same program.

#include <chrono>
#include <iostream>
#include <string>
#include <thread>

#include <distkv.hpp>

using namespace std::chrono_literals;

static const std::string name = "C++";

// Does jobs until it gets the job `stop`. Returns how many this worker did.
static int work(const distkv::client &db)
{
    int mine = 0;
    distkv::claim_options options;
    options.ttl = 3s; // until the job of a crashed worker is free again
    while (const auto job = db.queue("jobs").claim(options).value()) {
        const std::string task(job->value());
        if (task == "stop") {
            job->ack().value();
            break;
        }
        db.put("taken/" + task, name).value();
        std::this_thread::sleep_for(200ms); // the job itself
        const auto done = db.transact([&](distkv::transaction &tx) {
            tx.put("done/" + task, name).value();
            tx.ack(*job).value();
        });
        if (done.ok()) {
            mine++;
        } else if (done.error().code() != distkv::errc::conflict) { // a conflict means that the claim was lost
            throw done.error();
        }
    }
    return mine;
}

int main(int count, char **arguments)
try {
    if (count < 3) {
        std::cerr << "usage: worker DIRECTORY SECRET_FILE [MEMBER...]\n";
        return 2;
    }
    distkv::node_options options;
    options.data_dir = arguments[1];
    options.settings = {{"secret_file", arguments[2]}};
    options.join.assign(arguments + 3, arguments + count);
    auto node = distkv::node::open(options).value();
    auto db = node.client().value();
    std::cout << "ready node=" << node.id().value() << " listen=" << node.address().value()
              << " cluster=" << node.cluster().value() << std::endl;
    const int done = work(db);
    std::cout << name << " did " << done << " jobs" << std::endl;
    // The other workers need this member until they finish. Enter, or the end of the input, stops it.
    std::cin.get();
} catch (const distkv::error &error) {
    std::cerr << name << ": " << error.what() << '\n';
    return 1;
}
