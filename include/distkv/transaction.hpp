/// Transactions and one-shot atomic commits. docs/reference/transactions.md has their semantics and limits.

#ifndef DISTKV_TRANSACTION_HPP
#define DISTKV_TRANSACTION_HPP

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <initializer_list>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "batch.hpp"
#include "bytes.hpp"
#include "error.hpp"
#include "future.hpp"
#include "job.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {

/// The conditions of client::commit, indexed from 0 in the order they were added. A failed call adds nothing.
class checks {
public:
    checks() : handle_(distkv_checks_new()) {}

    /// The key has this revision; 0 means that it is absent.
    result<void> revision(slice key, std::uint64_t expected)
    {
        return detail::outcome(distkv_checks_revision(handle(), key, expected));
    }

    /// The key is absent.
    result<void> absent(slice key) { return detail::outcome(distkv_checks_absent(handle(), key)); }

    /// The range holds no keys except those that `revision` checks of the same commit name. `start` is inclusive, `end`
    /// is exclusive, and an empty one is unbounded.
    result<void> range(slice start, slice end) { return detail::outcome(distkv_checks_range(handle(), start, end)); }

    /// A `range` check for all keys with a prefix.
    result<void> prefix(slice common) { return detail::outcome(distkv_checks_prefix(handle(), common)); }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_checks *handle() const noexcept { return handle_.get(); }

private:
    struct free {
        void operator()(distkv_checks *list) const noexcept { distkv_checks_free(list); }
    };
    std::unique_ptr<distkv_checks, free> handle_;
};

/// One attempt of client::transact, valid until the function returns. It buffers writes until the commit, and its reads
/// see them. Thread-safe.
class transaction {
public:
    using values = std::vector<std::optional<bytes>>;
    using pairs = std::vector<std::pair<bytes, bytes>>;

    /// Borrows a transaction of the C interface.
    explicit transaction(const distkv_transaction *from) noexcept : handle_(from) {}
    transaction(const transaction &) = delete;
    transaction &operator=(const transaction &) = delete;

    /// The value of a key; nothing if it is absent.
    result<std::optional<bytes>> get(slice key) const
    {
        distkv_bytes *found = nullptr;
        distkv_error *failure = distkv_transaction_get(handle_, key, nullptr, &found);
        return to_bytes(failure, found);
    }
    future<std::optional<bytes>> get_async(slice key) const
    {
        return {distkv_transaction_get_async(handle_, key), [](const distkv_future *from) {
                    distkv_bytes *found = nullptr;
                    distkv_error *failure = distkv_future_get_value(from, nullptr, &found, nullptr);
                    return to_bytes(failure, found);
                }};
    }

    /// The values of many keys, in their order. `keys` is as for client::get_many.
    template <class Keys = std::initializer_list<slice>>
    result<values> get_many(const Keys &keys) const
    {
        const auto &all = detail::kept(keys);
        const std::vector<distkv_slice> slices = detail::to_slices(all);
        distkv_answers *found = nullptr;
        distkv_error *failure = distkv_transaction_get_many(handle_, slices.data(), slices.size(), &found);
        return to_values(failure, found);
    }
    template <class Keys = std::initializer_list<slice>>
    future<values> get_many_async(const Keys &keys) const
    {
        const auto &all = detail::kept(keys);
        const std::vector<distkv_slice> slices = detail::to_slices(all);
        return {distkv_transaction_get_many_async(handle_, slices.data(), slices.size()),
                detail::take_converted<values, to_values>};
    }

    /// All keys and values of a range. The transaction conflicts if a key in the part that was read is added, changed
    /// or deleted before the commit.
    result<pairs> scan(const scan_options &options = {}) const
    {
        distkv_answers *found = nullptr;
        distkv_error *failure = detail::settings(options).call(
            [&](const distkv_options *settings) { return distkv_transaction_scan(handle_, settings, &found); });
        return to_pairs(failure, found);
    }
    future<pairs> scan_async(const scan_options &options = {}) const
    {
        return detail::begin(options, detail::take_converted<pairs, to_pairs>,
                             [&](const distkv_options *settings) {
                                 return distkv_transaction_scan_async(handle_, settings);
                             });
    }

    /// Buffers a put. After a failure the commit fails too.
    result<void> put(slice key, slice value) const
    {
        return detail::outcome(distkv_transaction_put(handle_, key, value));
    }

    /// Buffers a put of a key that expires after a TTL, or with a lease. If the lease has ended, the transaction fails
    /// with errc::not_found.
    result<void> put_with(slice key, slice value, std::chrono::milliseconds ttl) const
    {
        return detail::outcome(distkv_transaction_put_ttl(handle_, key, value, detail::to_ttl(ttl)));
    }
    result<void> put_with(slice key, slice value, lease_id id) const
    {
        return detail::outcome(distkv_transaction_put_lease(handle_, key, value, static_cast<std::uint64_t>(id)));
    }

    /// Buffers a put of a key that keeps its TTL or lease.
    result<void> put_keep_ttl(slice key, slice value) const
    {
        return detail::outcome(distkv_transaction_put_keep_ttl(handle_, key, value));
    }

    /// Reads an integer, buffers its sum with `by` and returns that; see client::increment_with. The key keeps its TTL or
    /// lease unless `keep_ttl` is false.
    result<std::int64_t> increment(slice key, std::int64_t by = 1, const put_options &options = {}) const
    {
        std::int64_t sum = 0;
        distkv_error *failure = detail::settings(options).call(
            [&](const distkv_options *given) { return distkv_transaction_increment(handle_, key, by, given, &sum); });
        return detail::outcome(failure, sum);
    }
    future<std::int64_t> increment_async(slice key, std::int64_t by = 1, const put_options &options = {}) const
    {
        const auto take = detail::take_number<std::int64_t, distkv_future_get_integer>;
        return detail::begin(options, take, [&](const distkv_options *given) {
            return distkv_transaction_increment_async(handle_, key, by, given);
        });
    }

    /// Adds to an integer at the commit, without reading it, so transactions that only add to a key do not conflict. An
    /// absent key counts as 0, and the key keeps its TTL or lease.
    result<void> add(slice key, std::int64_t by = 1) const
    {
        return detail::outcome(distkv_transaction_add(handle_, key, by));
    }

    /// Makes the commit depend on a lock. If that is lost, the transaction fails with errc::conflict and is not retried.
    result<void> fence(const distkv::fence &held) const
    {
        return detail::outcome(distkv_transaction_fence(handle_, detail::to_fence(held)));
    }

    /// Adds a job to the queue with this name when the transaction commits, and returns its id.
    result<std::string> enqueue(slice name, slice value, std::chrono::milliseconds delay = {}) const
    {
        distkv_bytes *id = nullptr;
        distkv_error *failure = distkv_transaction_enqueue(handle_, name, value, detail::to_ttl(delay), &id);
        return detail::outcome(failure, detail::to_text(id));
    }

    /// Acknowledges a job when the transaction commits. If its claim is lost, the transaction fails with errc::conflict
    /// and is not retried.
    result<void> ack(const job &done) const { return detail::outcome(distkv_transaction_ack(handle_, done.handle())); }

    /// Buffers a delete. After a failure the commit fails too.
    result<void> erase(slice key) const { return detail::outcome(distkv_transaction_delete(handle_, key)); }

    /// For the functions of distkv.h.
    const distkv_transaction *handle() const noexcept { return handle_; }

private:
    static result<std::optional<bytes>> to_bytes(distkv_error *failure, distkv_bytes *from)
    {
        return detail::outcome(failure, std::optional<bytes>(detail::to_value(from, 0)));
    }

    static result<values> to_values(distkv_error *failure, distkv_answers *from)
    {
        const detail::shared_answers owner(from, distkv_answers_free);
        values all(distkv_answers_len(from));
        for (std::size_t i = 0; i < all.size(); i++) {
            if (distkv_answers_found(from, i)) {
                all[i] = bytes(distkv_answers_value(from, i), owner);
            }
        }
        return detail::outcome(failure, std::move(all));
    }

    static result<pairs> to_pairs(distkv_error *failure, distkv_answers *from)
    {
        const detail::shared_answers owner(from, distkv_answers_free);
        pairs all(distkv_answers_len(from));
        for (std::size_t i = 0; i < all.size(); i++) {
            all[i] = {bytes(distkv_answers_key(from, i), owner), bytes(distkv_answers_value(from, i), owner)};
        }
        return detail::outcome(failure, std::move(all));
    }

    const distkv_transaction *handle_;
};

namespace detail {

/// result<T> for both T and result<T>.
template <class T>
struct as_result {
    using type = result<T>;
};
template <class T>
struct as_result<result<T>> {
    using type = result<T>;
};

/// Adapts the function of client::transact to the C interface, and stores the outcome of its last run.
template <class Body>
class transaction_body {
    using returned = std::decay_t<std::invoke_result_t<Body &, transaction &>>;

public:
    using result_type = typename as_result<returned>::type;

    explicit transaction_body(Body &body) noexcept : body_(body) {}

    static distkv_error *call(const distkv_transaction *handle, void *data) noexcept
    {
        auto &self = *static_cast<transaction_body *>(data);
        transaction attempt(handle);
        self.last_.reset();
#if defined(__cpp_exceptions)
        try {
            self.run(attempt);
        } catch (...) {
            self.thrown_ = std::current_exception();
        }
#else
        self.run(attempt);
#endif
        return self.last_ && self.last_->ok() ? nullptr : distkv_error_new(body_failed, "the function failed");
    }

    /// Takes over what distkv_transact returned.
    result_type finish(distkv_error *failure)
    {
        if (failure != nullptr && distkv_error_code(failure) != body_failed) {
            return result_type(error(failure));
        }
        distkv_error_free(failure);
        if (!last_) {
            std::rethrow_exception(thrown_);
        }
        return std::move(*last_);
    }

private:
    static constexpr int body_failed = -1;

    void run(transaction &attempt)
    {
        if constexpr (std::is_void_v<returned>) {
            body_(attempt);
            last_.emplace();
        } else {
            last_.emplace(body_(attempt));
        }
    }

    Body &body_;
    /// Empty if the last run threw.
    std::optional<result_type> last_;
    std::exception_ptr thrown_;
};

/// The methods of distkv::client for transactions and counters.
template <class Client>
class transaction_methods {
public:
    /// Runs `body(distkv::transaction &)` on this thread in a strictly serializable transaction, and commits its writes
    /// atomically. After a conflict it runs `body` again, so that should have no other side effects. `timeout` covers
    /// all attempts; if conflicts last that long, the result is errc::conflict.
    ///
    /// Returns result<T> if `body` returns T or result<T>. If `body` throws, or returns a failed result, nothing is
    /// committed, and the exception is rethrown or that result returned.
    template <class Body>
    typename transaction_body<Body>::result_type transact(Body body, time_limit timeout = {}) const
    {
        transaction_body<Body> state(body);
        return state.finish(settings(timeout).call([&](const distkv_options *options) {
            return distkv_transact(client_handle(), transaction_body<Body>::call, &state, options);
        }));
    }

    /// Applies all writes atomically, across partitions, if all checks hold. Returns one result per write. If a check
    /// fails, nothing is written, and the error is errc::conflict with the check's index in error::failed_check.
    result<std::vector<change>> commit(const checks &conditions, const batch &writes, time_limit timeout = {}) const
    {
        return run_commit(conditions, writes, timeout);
    }
    future<std::vector<change>> commit_async(const checks &conditions, const batch &writes,
                                             time_limit timeout = {}) const
    {
        return begin_commit(conditions, writes, timeout);
    }

    /// `commit` while a lock is held. If it is lost, the error is errc::conflict without a failed check.
    result<std::vector<change>> commit_with(const checks &conditions, const batch &writes, const fence &held,
                                            time_limit timeout = {}) const
    {
        return run_commit(conditions, writes, settings(write_options{timeout}, held));
    }
    future<std::vector<change>> commit_with_async(const checks &conditions, const batch &writes, const fence &held,
                                                  time_limit timeout = {}) const
    {
        return begin_commit(conditions, writes, settings(write_options{timeout}, held));
    }

private:
    const distkv_client *client_handle() const noexcept { return static_cast<const Client *>(this)->handle(); }

    result<std::vector<change>> run_commit(const checks &conditions, const batch &writes, settings &&with) const
    {
        distkv_answers *made = nullptr;
        distkv_error *failure = with.call([&](const distkv_options *options) {
            return distkv_client_commit(client_handle(), conditions.handle(), writes.handle(), options, &made);
        });
        return to_changes(failure, made);
    }

    future<std::vector<change>> begin_commit(const checks &conditions, const batch &writes, settings &&with) const
    {
        return begin(
            std::move(with), take_converted<std::vector<change>, to_changes>, [&](const distkv_options *options) {
                return distkv_client_commit_async(client_handle(), conditions.handle(), writes.handle(), options);
            });
    }

    static result<std::vector<change>> to_changes(distkv_error *failure, distkv_answers *from)
    {
        const shared_answers owner(from, distkv_answers_free);
        std::vector<change> all(distkv_answers_len(from));
        for (std::size_t i = 0; i < all.size(); i++) {
            read_answer(owner, i, all[i]);
        }
        return outcome(failure, std::move(all));
    }
};

} // namespace detail
} // namespace distkv

#endif
