// A job queue that several programs work off together: each takes a job by writing its name on it, and the store sees
// to it that no job has two takers. Compile it with
//
//     c++ -std=c++17 quickstart.cpp $(pkg-config --cflags --libs distkv) -o quickstart
//
// Without arguments it is a cluster of its own. With the address that another one prints it joins that one's cluster,
// and works off the same queue.

#include <iostream>
#include <string>

#include <distkv.hpp>

// Whether a change was made; not if its condition did not hold, because somebody else was first.
static bool made(const distkv::result<std::uint64_t> &change)
{
    if (change.error().code() == distkv::errc::conflict) {
        return false;
    }
    change.value();
    return true;
}

// Takes the first job that nobody has, and answers its name; nothing if there is none.
static std::optional<std::string> take_job(const distkv::client &client, const std::string &worker)
{
    distkv::scan_options jobs;
    jobs.prefix = "job/";
    for (const auto &[key, job] : client.scan(jobs).value()) {
        if (!job.empty()) {
            continue;
        }
        // Only if it is as we saw it: of two who try, one looks further.
        distkv::write_options unchanged;
        unchanged.if_revision = job.revision;
        if (made(client.put(key, worker, unchanged))) {
            return std::string(key);
        }
    }
    return std::nullopt;
}

int main(int count, char **arguments)
try {
    distkv::node_options options;
    options.settings = {{"in_memory", "true"}}; // a member without a data directory must say so
    options.join.assign(arguments + 1, arguments + count);
    distkv::node node = distkv::node::open(options).value();
    distkv::client client = node.client().value();
    const std::string worker = node.id().value();
    std::cout << "node " << worker << " listens on " << node.address().value() << '\n';

    // Jobs that nobody has are empty. Those that are there already stay as they are.
    distkv::write_options once;
    once.if_absent = true;
    for (const char *name : {"job/mail", "job/report", "job/thumbnails"}) {
        std::cout << name << (made(client.put(name, "", once)) ? " is new\n" : " is known\n");
    }

    while (auto job = take_job(client, worker)) {
        // Each job that is done counts, whoever else counts at this moment.
        auto increment = [](std::optional<std::string_view> done) {
            return std::to_string(done ? std::stoi(std::string(*done)) + 1 : 1);
        };
        client.update("done", increment).value();
        std::cout << *job << " is done\n";
    }
    std::cout << *client.get("done").value() << " jobs are done in all; Enter ends this node\n";
    std::cin.get();
} catch (const distkv::error &error) {
    std::cerr << "quickstart: " << error.what() << '\n';
    return 1;
}
