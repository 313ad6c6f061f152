/// Builds keys from parts, and takes them apart. docs/reference/keys.md has an example.

#ifndef DISTKV_KEY_HPP
#define DISTKV_KEY_HPP

#include <cstdint>
#include <initializer_list>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "bytes.hpp"
#include "error.hpp"

namespace distkv {

/// A part of a key: a text in UTF-8, or an integer.
using key_part = std::variant<std::string, std::int64_t>;

/// Joins parts into a key: `make_key({"tickets", tenant, 42})`. No text can reach into another part, and integers sort
/// by value. The result is also the prefix of all keys that begin with these parts, and of no others.
inline result<std::string> make_key(const std::vector<key_part> &parts)
{
    std::vector<distkv_key_part> borrowed;
    for (const key_part &part : parts) {
        if (const auto *text = std::get_if<std::string>(&part)) {
            borrowed.push_back({slice(*text), false, 0});
        } else {
            borrowed.push_back({slice(), true, std::get<std::int64_t>(part)});
        }
    }
    distkv_bytes *made = nullptr;
    distkv_error *failure = distkv_make_key(borrowed.data(), borrowed.size(), &made);
    return detail::outcome(failure, detail::to_text(made));
}

/// Without this, two string literals in braces would be taken for a range of iterators.
inline result<std::string> make_key(std::initializer_list<key_part> parts)
{
    return make_key(std::vector<key_part>(parts));
}

/// The parts of a key that make_key has made; errc::invalid_argument for any other key.
inline result<std::vector<key_part>> key_parts(slice key)
{
    std::vector<key_part> parts;
    for (;;) {
        bool found = false;
        distkv_bytes *text = nullptr;
        std::int64_t integer = 0;
        distkv_error *failure = distkv_key_part_at(key, parts.size(), &found, &text, &integer);
        if (!found) {
            return detail::outcome(failure, std::move(parts));
        }
        parts.push_back(text != nullptr ? key_part(detail::to_text(text)) : key_part(integer));
    }
}

} // namespace distkv

#endif
