// A job queue worker that is also a member of the cluster that stores the queue.
//
//     worker DIRECTORY [MEMBER...]
//
// The worker watches for jobs, locks one, and writes its result fenced by the lock. README.md describes the protocol. The
// Python, Kotlin and Swift workers are the same program.

#include <chrono>
#include <iostream>
#include <string>
#include <string_view>
#include <thread>

#include <distkv.hpp>

using namespace std::chrono_literals;

static const std::string name = "C++";
static constexpr auto lock_ttl = 3s; // until the job of a crashed worker is free again

static bool starts_with(std::string_view text, std::string_view prefix)
{
    return text.substr(0, prefix.size()) == prefix;
}

// Whether the job exists and is not done.
static bool pending(const distkv::client &db, std::string_view job)
{
    auto state = db.get(job).value();
    return state && !starts_with(*state, "done");
}

// Does a job unless it is done or locked. Returns whether this worker completed it.
static bool attempt(const distkv::client &db, std::string_view job)
{
    if (!pending(db, job)) {
        return false;
    }
    auto lock = db.try_lock(job, lock_ttl).value(); // released by its destructor
    if (!lock || !pending(db, job)) {               // another worker may have completed it just before
        return false;
    }
    distkv::put_options fenced;
    fenced.fence = lock->fence();
    try {
        db.put_with(job, "taken by " + name, fenced).value();
        std::this_thread::sleep_for(200ms); // the job itself
        db.put_with(job, "done by " + name, fenced).value();
    } catch (const distkv::error &error) {
        if (error.code() == distkv::errc::conflict) {
            return false; // the lock was lost
        }
        throw;
    }
    return true;
}

// Does jobs until the key `stop` exists. Returns how many this worker did.
static int work(const distkv::client &db)
{
    constexpr std::string_view locks = "_locks/";
    int mine = 0;
    distkv::watch_options everything;
    everything.prefix = "";
    everything.initial = true;
    for (const auto &event : db.watch(everything).value()) {
        auto job = event.key();
        if (job == "stop") {
            break;
        }
        // A job may be available when it changes, and when its lock is released or expires.
        if (starts_with(job, locks)) {
            job.remove_prefix(locks.size());
        }
        if (starts_with(job, "job/") && attempt(db, job)) {
            mine++;
        }
    }
    return mine;
}

int main(int count, char **arguments)
try {
    if (count < 2) {
        std::cerr << "usage: worker DIRECTORY [MEMBER...]\n";
        return 2;
    }
    distkv::node_options options;
    options.data_dir = arguments[1];
    options.join.assign(arguments + 2, arguments + count);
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
