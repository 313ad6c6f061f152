// What a call costs from C++, as `python.py` beside this tells it for Python.

#include <distkv.hpp>

#include <algorithm>
#include <chrono>
#include <ctime>
#include <iostream>
#include <string>
#include <vector>

static constexpr int rounds = 40, calls = 2500, writes = 10000;

// Nanoseconds that a `get` takes, the value copied.
static double measure(const distkv::client &client, distkv::consistency consistency)
{
    std::vector<double> took;
    distkv::read_options options;
    options.consistency = consistency;
    for (int round = 0; round < rounds; round++) {
        const auto began = std::chrono::steady_clock::now();
        for (int i = 0; i < calls; i++) {
            const std::string copy(*client.get("key", options).value());
        }
        took.push_back(std::chrono::duration<double, std::nano>(std::chrono::steady_clock::now() - began).count() / calls);
    }
    std::sort(took.begin(), took.end());
    return took[rounds / 2];
}

// Nanoseconds of the process's CPU time for each call.
template <typename Call> static double cpu(Call call)
{
    const std::clock_t began = std::clock();
    for (int i = 0; i < writes; i++) {
        call();
    }
    return static_cast<double>(std::clock() - began) * 1e9 / CLOCKS_PER_SEC / writes;
}

int main()
{
    auto node = distkv::node::open().value();
    auto client = node.client().value();
    const std::string value(256, '\0');
    const auto rewrite = [&](distkv::transaction &tx) {
        const bool found = tx.get("key").value().has_value();
        tx.put("key", value).value();
        return found;
    };
    std::cout << "{\"put\": " << cpu([&] { return client.put("key", value).value(); });
    std::cout << ", \"transaction\": " << cpu([&] { return client.transact(rewrite).value(); });
    std::cout << ", \"get lease\": " << measure(client, distkv::consistency::lease)
              << ", \"get linearizable\": " << measure(client, distkv::consistency::linearizable) << "}\n";
}
