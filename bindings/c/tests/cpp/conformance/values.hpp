// Values of a script, and whether a result is what was expected.

#ifndef DISTKV_CONFORMANCE_VALUES_HPP
#define DISTKV_CONFORMANCE_VALUES_HPP

#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

#include <nlohmann/json.hpp>

using json = nlohmann::json;

// Why a step does not hold.
struct failure : std::runtime_error {
    using std::runtime_error::runtime_error;
};

// As far as a line can show it: it may be of many megabytes, and of any bytes.
inline std::string shown(const json &value)
{
    return value.dump(-1, ' ', false, json::error_handler_t::replace).substr(0, 200);
}

// Bytes in any of the forms that a script has for them. Results have them as text, whatever they are.
inline std::optional<std::string> read_bytes(const json &value)
{
    std::string bytes;
    if (value.is_string()) {
        return value.get<std::string>();
    }
    if (value.is_object() && value.size() == 1 && value.contains("hex")) {
        const std::string hex = value["hex"];
        for (std::size_t i = 0; i < hex.size(); i += 2) {
            bytes += static_cast<char>(std::stoi(hex.substr(i, 2), nullptr, 16));
        }
        return bytes;
    }
    if (value.is_object() && value.size() == 2 && value.contains("text") && value.contains("times")) {
        const std::string text = value["text"];
        const std::size_t times = value["times"];
        for (std::size_t i = 0; i < times; i++) {
            bytes += text;
        }
        return bytes;
    }
    return std::nullopt;
}

// What an object means by a word, if it has that word and nothing else.
inline const json *word(const json &value, const char *name)
{
    return value.is_object() && value.size() == 1 && value.contains(name) ? &value[name] : nullptr;
}

inline const json &recall(const json &saved, const std::string &name)
{
    if (!saved.contains(name)) {
        throw failure("nothing was saved as `" + name + "`");
    }
    return saved[name];
}

// Compares a result with what a script says of it, and saves what it wants saved. Throws where they differ.
inline void compare(const json &expected, const json &got, json &saved)
{
    bool holds = false;
    if (expected.is_array()) {
        holds = got.is_array() && got.size() == expected.size();
        for (std::size_t i = 0; holds && i < expected.size(); i++) {
            compare(expected[i], got[i], saved);
        }
    } else if (auto bytes = read_bytes(expected)) {
        // The JSON of a record has bytes as a list of numbers.
        holds = got.is_array() ? got == json(std::vector<unsigned char>(bytes->begin(), bytes->end()))
                               : got.is_string() && got.get_ref<const std::string &>() == *bytes;
    } else if (!expected.is_object()) {
        holds = expected == got;
    } else if (const json *name = word(expected, "save")) {
        holds = !got.is_null();
        saved[name->get<std::string>()] = got;
    } else if (const json *known = word(expected, "saved")) {
        return compare(recall(saved, *known), got, saved);
    } else if (const json *least = word(expected, "above")) {
        const json *other = word(*least, "saved");
        holds = got.is_number() && got > (other != nullptr ? recall(saved, *other) : *least);
    } else if (const json *count = word(expected, "count")) {
        holds = got.is_array() && got.size() == *count;
    } else if (const json *some = word(expected, "some")) {
        for (std::size_t i = 0; got.is_array() && !holds && i < got.size(); i++) {
            try {
                compare(*some, got[i], saved);
                holds = true;
            } catch (const failure &) {
                // Another one may hold.
            }
        }
    } else {
        for (const auto &[field, value] : expected.items()) {
            if (!got.is_object() || !got.contains(field)) {
                throw failure("has no `" + field + "`: " + shown(got));
            }
            compare(value, got[field], saved);
        }
        return;
    }
    if (!holds) {
        throw failure("gives " + shown(got) + ", not " + shown(expected));
    }
}

#endif
