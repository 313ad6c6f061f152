// The body of `transact`, and the checks and writes of `commit`.

#ifndef DISTKV_CONFORMANCE_TRANSACTIONS_HPP
#define DISTKV_CONFORMANCE_TRANSACTIONS_HPP

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <distkv.hpp>

#include "arguments.hpp"
#include "values.hpp"

inline std::string required_bytes(const json &value)
{
    auto bytes = read_bytes(value);
    if (!bytes) {
        throw failure("expected bytes: " + shown(value));
    }
    return std::move(*bytes);
}

inline distkv::checks read_checks(const json &list)
{
    distkv::checks checks;
    for (const json &check : list) {
        const std::string first = required_bytes(check.at(1));
        if (check.at(0) == "revision") {
            checks.revision(first, check.at(2).get<std::uint64_t>()).value();
        } else if (check.at(0) == "absent") {
            checks.absent(first).value();
        } else if (check.at(0) == "range") {
            checks.range(first, check.at(2).is_null() ? "" : required_bytes(check.at(2))).value();
        } else if (check.at(0) == "prefix") {
            checks.prefix(first).value();
        } else {
            throw failure("unknown check " + shown(check));
        }
    }
    return checks;
}

// Adds a write to a batch or a transaction. False if `step` is not a write.
template <class Target>
bool add_write(Target &target, const json &step, named_handles &handles)
{
    const auto at = [&](int index) { return required_bytes(step.at(index)); };
    if (step.at(0) == "put") {
        target.put(at(1), at(2)).value();
    } else if (step.at(0) == "put_ttl") {
        target.put_with(at(1), at(2), std::chrono::milliseconds(step.at(3).get<long>())).value();
    } else if (step.at(0) == "put_lease") {
        target.put_with(at(1), at(2), handles.get<distkv::lease>(at(3)).id()).value();
    } else if (step.at(0) == "add") {
        target.add(at(1), step.at(2).get<std::int64_t>()).value();
    } else if (step.at(0) == "put_keep") {
        target.put_keep_ttl(at(1), at(2)).value();
    } else if (step.at(0) == "delete") {
        target.erase(at(1)).value();
    } else {
        return false;
    }
    return true;
}

inline distkv::batch read_writes(const json &list, named_handles &handles)
{
    distkv::batch batch;
    for (const json &step : list) {
        if (!add_write(batch, step, handles)) {
            throw failure("unknown write " + shown(step));
        }
    }
    return batch;
}

// Runs a `get`, `get_many` or `scan` step.
inline json run_read(distkv::transaction &tx, const json &step)
{
    const auto to_json = [](const std::optional<distkv::bytes> &value) {
        return value ? json(std::string(*value)) : json();
    };
    json all = json::array();
    if (step.at(0) == "get") {
        return to_json(tx.get(required_bytes(step.at(1))).value());
    }
    if (step.at(0) == "get_many") {
        std::vector<std::string> keys;
        for (const json &key : step.at(1)) {
            keys.push_back(required_bytes(key));
        }
        for (const auto &value : tx.get_many(keys).value()) {
            all.push_back(to_json(value));
        }
    } else if (step.at(0) == "scan") {
        const auto options = arguments(step.at(1)).scanning();
        for (const auto &[key, value] : tx.scan(options).value()) {
            all.push_back(options.keys_only ? to_json(key) : json::array({to_json(key), to_json(value)}));
        }
    } else {
        throw failure("unknown transaction step " + shown(step));
    }
    return all;
}

inline json run_transaction(const distkv::client &client, const json &body, named_handles &handles,
                            distkv::time_limit timeout)
{
    struct raised {};
    int attempts = 0;
    json reads;
    const auto run = [&](distkv::transaction &tx) {
        attempts++;
        reads = json::array();
        for (const json &step : body) {
            if (step.at(0) == "fence") {
                tx.fence(handles.get<distkv::lock>(required_bytes(step.at(1))).fence()).value();
            } else if (step.at(0) == "interfere") {
                if (attempts == 1) {
                    client.put(required_bytes(step.at(1)), required_bytes(step.at(2))).value();
                }
            } else if (step.at(0) == "increment") {
                const auto options = arguments(step.at(3)).putting(handles);
                reads.push_back(tx.increment(required_bytes(step.at(1)), step.at(2).get<long>(), options).value());
            } else if (step.at(0) == "enqueue") {
                const std::chrono::milliseconds delay(step.at(3).get<long>());
                reads.push_back(tx.enqueue(required_bytes(step.at(1)), required_bytes(step.at(2)), delay).value());
            } else if (step.at(0) == "ack") {
                tx.ack(handles.get<distkv::job>(required_bytes(step.at(1)))).value();
            } else if (step.at(0) == "raise") {
                throw raised();
            } else if (!add_write(tx, step, handles)) {
                reads.push_back(run_read(tx, step));
            }
        }
    };
    bool was_raised = false;
    try {
        client.transact(run, timeout).value();
    } catch (const raised &) {
        was_raised = true;
    }
    return {{"attempts", attempts}, {"raised", was_raised}, {"reads", reads}};
}

#endif
