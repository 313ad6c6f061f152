/// Multi-key calls: batches of changes, and their results.

#ifndef DISTKV_BATCH_HPP
#define DISTKV_BATCH_HPP

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>
#include <vector>

#include "bytes.hpp"
#include "error.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {

/// Changes applied together by client::batch or client::commit, in the order in which they were added: up to 10,000,
/// and 16 MiB counting 64 extra bytes for each.
class batch {
public:
    batch() : handle_(distkv_batch_new()) {}

    /// Adds a put. On failure the batch is unchanged.
    result<void> put(slice key, slice value) { return detail::outcome(distkv_batch_put(handle_.get(), key, value)); }

    /// Adds a put of a key that expires after a TTL, or with a lease. client::batch rejects such a batch; commit it.
    result<void> put_with(slice key, slice value, std::chrono::milliseconds ttl)
    {
        return detail::outcome(distkv_batch_put_ttl(handle(), key, value, detail::to_ttl(ttl)));
    }
    result<void> put_with(slice key, slice value, lease_id id)
    {
        return detail::outcome(distkv_batch_put_lease(handle(), key, value, static_cast<std::uint64_t>(id)));
    }

    /// Adds a put of a key that keeps its TTL or lease. Such a batch must be committed too.
    result<void> put_keep_ttl(slice key, slice value)
    {
        return detail::outcome(distkv_batch_put_keep_ttl(handle(), key, value));
    }

    /// Appends an addition to an integer, as by transaction::add. Such a batch must be committed too.
    result<void> add(slice key, std::int64_t by = 1) { return detail::outcome(distkv_batch_add(handle(), key, by)); }

    /// Adds a delete.
    result<void> erase(slice key) { return detail::outcome(distkv_batch_delete(handle_.get(), key)); }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_batch *handle() const noexcept { return handle_.get(); }

private:
    struct free {
        void operator()(distkv_batch *batch) const noexcept { distkv_batch_free(batch); }
    };
    std::unique_ptr<distkv_batch, free> handle_;
};

/// The result of one change in a batch.
struct change {
    /// The new revision for a put; 0 for a delete.
    std::uint64_t revision = 0;
    /// For a delete, whether the key existed.
    bool existed = false;
};

/// One result per key or change, in input order.
template <class T>
using answers = std::vector<result<T>>;

namespace detail {

/// The range itself; or its elements, if it makes them as it goes and they would be gone.
template <class Range>
decltype(auto) kept(const Range &range)
{
    using element = decltype(*std::begin(range));
    if constexpr (std::is_reference_v<element>) {
        return (range);
    } else {
        std::vector<std::decay_t<element>> all;
        for (auto &&one : range) {
            all.push_back(std::forward<decltype(one)>(one));
        }
        return all;
    }
}

template <class Keys>
std::vector<distkv_slice> to_slices(const Keys &keys)
{
    std::vector<distkv_slice> slices;
    for (const auto &key : keys) {
        slices.push_back(slice(key));
    }
    return slices;
}

/// The keys and the values of pairs.
template <class Pairs>
std::pair<std::vector<distkv_slice>, std::vector<distkv_slice>> to_columns(const Pairs &pairs)
{
    std::vector<distkv_slice> keys, values;
    for (const auto &[key, value] : pairs) {
        keys.push_back(slice(key));
        values.push_back(slice(value));
    }
    return {std::move(keys), std::move(values)};
}

using shared_answers = std::shared_ptr<distkv_answers>;

inline value value_at(const shared_answers &from, std::size_t i)
{
    return value(bytes(distkv_answers_value(from.get(), i), from), distkv_answers_revision(from.get(), i),
                 distkv_answers_consistency(from.get(), i));
}

// What one answer is, by what is wanted of it.
inline void read_answer(const shared_answers &from, std::size_t i, std::optional<value> &to)
{
    if (distkv_answers_found(from.get(), i)) {
        to = value_at(from, i);
    }
}
inline void read_answer(const shared_answers &from, std::size_t i, std::uint64_t &to)
{
    to = distkv_answers_revision(from.get(), i);
}
inline void read_answer(const shared_answers &from, std::size_t i, change &to)
{
    to = {distkv_answers_revision(from.get(), i), distkv_answers_existed(from.get(), i)};
}

/// Takes over answers of the C interface.
template <class T>
result<answers<T>> to_answers(distkv_error *failure, distkv_answers *from)
{
    shared_answers owner(from, distkv_answers_free);
    answers<T> all;
    all.reserve(distkv_answers_len(from));
    for (std::size_t i = 0; i < distkv_answers_len(from); i++) {
        T one{};
        read_answer(owner, i, one);
        all.push_back(outcome(distkv_answers_error(from, i), std::move(one)));
    }
    return outcome(failure, std::move(all));
}

template <class T>
result<answers<T>> take_answers(const distkv_future *from)
{
    distkv_answers *answers = nullptr;
    distkv_error *failure = distkv_future_get_answers(from, &answers);
    return to_answers<T>(failure, answers);
}

template <class T, result<T> (*Convert)(distkv_error *, distkv_answers *)>
result<T> take_converted(const distkv_future *from)
{
    distkv_answers *answers = nullptr;
    distkv_error *failure = distkv_future_get_answers(from, &answers);
    return Convert(failure, answers);
}

} // namespace detail
} // namespace distkv

#endif
