// A thin client that writes new keys until its stdin closes, and prints "KEY REVISION" for each acknowledged write.
// Each value equals its key. Any error ends the program. Usage: writer ENDPOINTS PREFIX
// With SHARED_STORE defined, the first argument is the directory of a shared store.

#include <poll.h>
#include <unistd.h>

#include <chrono>
#include <exception>
#include <iostream>
#include <string>
#include <vector>

#include <distkv.hpp>

int main(int argc, char **argv)
try {
    const std::vector<std::string> arguments(argv, argv + argc);
#ifdef SHARED_STORE
    const auto client = distkv::client::open_shared(arguments.at(1)).value();
#else
    const auto client = distkv::client::connect(arguments.at(1), std::chrono::minutes(1)).value();
#endif
    // A retry that is applied twice fails this condition.
    distkv::write_options options;
    options.if_absent = true;
    options.timeout = std::chrono::minutes(1);
    distkv::read_options read_options;
    read_options.timeout = options.timeout;
    pollfd input{STDIN_FILENO, POLLIN, 0};
    for (int index = 0; poll(&input, 1, 1) == 0; ++index) {
        const std::string key = arguments.at(2) + std::to_string(index);
        const auto revision = client.put(key, key, options).value();
        std::cout << key << ' ' << revision << '\n' << std::flush;
        if (!client.get(key, read_options).value()) {
            std::cerr << "acknowledged key is missing: " << key << '\n';
            return 1;
        }
    }
    return 0;
} catch (const std::exception &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
