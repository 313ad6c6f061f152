// A program may exit with a global node on disk, use it in a destructor, and exit while a node is opening.

#include <chrono>
#include <iostream>
#include <optional>
#include <string>
#include <thread>

#include <sys/wait.h>
#include <unistd.h>

#include <distkv.hpp>

namespace {

constexpr int exit_status = 42;
constexpr int rounds = 24;

// Constructed before the library's own static objects, and so destroyed after them.
struct global_store {
    std::optional<distkv::node> node;

    ~global_store()
    try {
        if (node) {
            node->client().value().put("last", "write").value();
            node->client().value().get("last").value();
            node->close().value();
        }
    } catch (const std::exception &error) {
        std::cerr << error.what() << '\n';
        _exit(1);
    }
} store;

// The first and the last round leave a global node; the others exit at different moments of opening.
void run(int round)
{
    distkv::node_options options;
    options.data_dir = "data";
    options.partitions = 1;
    if (round % rounds == 0) {
        store.node = distkv::node::open(options).value();
        store.node->client().value().put("first", "write").value();
        return;
    }
    std::thread([options] { return distkv::node::open(options); }).detach();
    std::this_thread::sleep_for(std::chrono::microseconds(40) * round * round);
}

} // namespace

int main(int count, char **arguments)
try {
    if (count > 1) {
        alarm(60);
        run(std::stoi(arguments[1]));
        return exit_status;
    }
    for (int round = 0; round <= rounds; round++) {
        const pid_t child = fork();
        if (child == 0) {
            execl(arguments[0], arguments[0], std::to_string(round).c_str(), nullptr);
            _exit(1);
        }
        int status = 0;
        if (waitpid(child, &status, 0) != child || !WIFEXITED(status) || WEXITSTATUS(status) != exit_status) {
            std::cerr << "round " << round << " ended with wait status " << status << '\n';
            return 1;
        }
    }
    return 0;
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
