/// The methods of distkv::client for TTLs, leases, locks, elections and watches. docs/reference/coordination.md has their
/// semantics.

#ifndef DISTKV_COORDINATION_HPP
#define DISTKV_COORDINATION_HPP

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "bytes.hpp"
#include "error.hpp"
#include "future.hpp"
#include "lease.hpp"
#include "lock.hpp"
#include "options.hpp"
#include "queue.hpp"
#include "settings.hpp"
#include "watch.hpp"

namespace distkv {

/// The result of client::ttl for a key that exists.
struct key_ttl {
    /// The remaining time of the key or of its lease; nothing if it does not expire.
    std::optional<std::chrono::milliseconds> remaining = {};
    /// Whether the key is attached to a lease.
    bool leased = false;
    std::uint64_t revision = 0;
};

namespace detail {

/// A TTL is positive and at most 100 years; that of a lease or lock is at least 100 ms.
template <class Client>
class coordination_methods {
public:
    /// `put` with a TTL, a lease or a fence. errc::not_found if the lease has ended, errc::conflict if the lock is lost.
    result<std::uint64_t> put_with(slice key, slice value, const put_options &options) const
    {
        std::uint64_t revision = 0;
        distkv_error *failure = settings(options).call([&](const distkv_options *converted) {
            return distkv_client_put(client_handle(), key, value, converted, &revision);
        });
        return outcome(failure, revision);
    }
    future<std::uint64_t> put_with_async(slice key, slice value, const put_options &options) const
    {
        return begin(options, take_number<std::uint64_t, distkv_future_get_revision>,
                     [&](const distkv_options *converted) {
                         return distkv_client_put_async(client_handle(), key, value, converted);
                     });
    }

    /// `erase` while a lock is held; errc::conflict if it is lost.
    result<bool> erase_with(slice key, const fence &held, const write_options &options = {}) const
    {
        bool existed = false;
        distkv_error *failure = settings(options, held).call([&](const distkv_options *converted) {
            return distkv_client_delete(client_handle(), key, converted, &existed);
        });
        return outcome(failure, existed);
    }
    future<bool> erase_with_async(slice key, const fence &held, const write_options &options = {}) const
    {
        return begin(settings(options, held), take_number<bool, distkv_future_get_existed>,
                     [&](const distkv_options *converted) {
                         return distkv_client_delete_async(client_handle(), key, converted);
                     });
    }

    /// When a key expires; nothing if it is absent.
    result<std::optional<key_ttl>> ttl(slice key, time_limit timeout = {}) const
    {
        return read_ttl([&](auto... outputs) {
            return settings(timeout).call([&](const distkv_options *options) {
                return distkv_client_ttl(client_handle(), key, options, outputs...);
            });
        });
    }
    future<std::optional<key_ttl>> ttl_async(slice key, time_limit timeout = {}) const
    {
        return begin(timeout, take_ttl, [&](const distkv_options *options) {
            return distkv_client_ttl_async(client_handle(), key, options);
        });
    }

    /// Sets or renews the TTL of a key, or removes it with std::nullopt. The revision stays, and watches get no event.
    /// Returns whether the key exists.
    result<bool> set_ttl(slice key, std::optional<std::chrono::milliseconds> time,
                         const write_options &options = {}) const
    {
        bool existed = false;
        distkv_error *failure = settings(options).call([&](const distkv_options *converted) {
            return time ? distkv_client_set_ttl(client_handle(), key, to_ttl(*time), converted, &existed)
                        : distkv_client_clear_ttl(client_handle(), key, converted, &existed);
        });
        return outcome(failure, existed);
    }
    future<bool> set_ttl_async(slice key, std::optional<std::chrono::milliseconds> time,
                               const write_options &options = {}) const
    {
        return begin(options, take_number<bool, distkv_future_get_existed>, [&](const distkv_options *converted) {
            return time ? distkv_client_set_ttl_async(client_handle(), key, to_ttl(*time), converted)
                        : distkv_client_clear_ttl_async(client_handle(), key, converted);
        });
    }

    /// Creates a lease that lasts for `time` without renewal.
    result<distkv::lease> lease(std::chrono::milliseconds time = default_ttl, time_limit timeout = {}) const
    {
        return lease_with({time, false, timeout});
    }
    future<distkv::lease> lease_async(std::chrono::milliseconds time = default_ttl, time_limit timeout = {}) const
    {
        return lease_with_async({time, false, timeout});
    }

    /// `lease` with options.
    result<distkv::lease> lease_with(const lease_options &options) const
    {
        distkv_lease *created = nullptr;
        distkv_error *failure = settings(options).call([&](const distkv_options *converted) {
            return distkv_client_lease(client_handle(), to_ttl(options.ttl), converted, &created);
        });
        return outcome(failure, distkv::lease(created));
    }
    future<distkv::lease> lease_with_async(const lease_options &options) const
    {
        return begin(options, take_handle<distkv::lease, distkv_lease, distkv_future_get_lease>,
                     [&](const distkv_options *converted) {
                         return distkv_client_lease_async(client_handle(), to_ttl(options.ttl), converted);
                     });
    }

    /// Ends a lease that any process may have created, and blocks until its keys are deleted. One that has already
    /// ended is not an error.
    result<void> revoke_lease(lease_id id, time_limit timeout = {}) const
    {
        return outcome(settings(timeout).call([&](const distkv_options *options) {
            return distkv_client_revoke_lease(client_handle(), static_cast<std::uint64_t>(id), options);
        }));
    }
    future<void> revoke_lease_async(lease_id id, time_limit timeout = {}) const
    {
        return begin(timeout, take_nothing, [&](const distkv_options *options) {
            return distkv_client_revoke_lease_async(client_handle(), static_cast<std::uint64_t>(id), options);
        });
    }

    /// Acquires a lock that lasts for `time` without renewal, and blocks while another holder has it. errc::conflict
    /// after `wait`; without that there is no limit. Locks are not reentrant.
    result<distkv::lock> lock(slice name, std::chrono::milliseconds time = default_ttl, time_limit wait = {}) const
    {
        distkv_lock *acquired = nullptr;
        distkv_error *failure = distkv_client_lock(client_handle(), name, to_ttl(time), to_wait(wait), &acquired);
        return outcome(failure, distkv::lock(acquired));
    }
    /// Cancel the future to stop waiting; destroying it does not.
    future<distkv::lock> lock_async(slice name, std::chrono::milliseconds time = default_ttl,
                                    time_limit wait = {}) const
    {
        return {distkv_client_lock_async(client_handle(), name, to_ttl(time), to_wait(wait)), take_lock};
    }

    /// Acquires a lock if it is free; nothing if another holder has it.
    result<std::optional<distkv::lock>> try_lock(slice name, std::chrono::milliseconds time = default_ttl) const
    {
        distkv_lock *acquired = nullptr;
        distkv_error *failure = distkv_client_try_lock(client_handle(), name, to_ttl(time), &acquired);
        return if_acquired(failure, acquired);
    }
    future<std::optional<distkv::lock>> try_lock_async(slice name, std::chrono::milliseconds time = default_ttl) const
    {
        return {distkv_client_try_lock_async(client_handle(), name, to_ttl(time)), take_if_acquired};
    }

    /// Blocks until the caller is the leader of an election. Others read `value` with `leader` and `observe`. Release or
    /// destroy the result to resign. `time` and `wait` are as for `lock`.
    result<distkv::lock> campaign(slice name, slice value, std::chrono::milliseconds time = default_ttl,
                                  time_limit wait = {}) const
    {
        distkv_lock *acquired = nullptr;
        distkv_error *failure =
            distkv_client_campaign(client_handle(), name, value, to_ttl(time), to_wait(wait), &acquired);
        return outcome(failure, distkv::lock(acquired));
    }
    future<distkv::lock> campaign_async(slice name, slice value, std::chrono::milliseconds time = default_ttl,
                                        time_limit wait = {}) const
    {
        return {distkv_client_campaign_async(client_handle(), name, value, to_ttl(time), to_wait(wait)), take_lock};
    }

    /// `lock` with options.
    result<distkv::lock> lock_with(slice name, const lock_options &options, time_limit wait = {}) const
    {
        distkv_lock *acquired = nullptr;
        distkv_error *failure = settings(options).call([&](const distkv_options *all) {
            return distkv_client_lock_with(client_handle(), name, to_ttl(options.ttl), to_wait(wait), all, &acquired);
        });
        return outcome(failure, distkv::lock(acquired));
    }
    future<distkv::lock> lock_with_async(slice name, const lock_options &options, time_limit wait = {}) const
    {
        return begin(options, take_lock, [&](const distkv_options *all) {
            return distkv_client_lock_with_async(client_handle(), name, to_ttl(options.ttl), to_wait(wait), all);
        });
    }

    /// `try_lock` with options.
    result<std::optional<distkv::lock>> try_lock_with(slice name, const lock_options &options) const
    {
        distkv_lock *acquired = nullptr;
        distkv_error *failure = settings(options).call([&](const distkv_options *all) {
            return distkv_client_try_lock_with(client_handle(), name, to_ttl(options.ttl), all, &acquired);
        });
        return if_acquired(failure, acquired);
    }
    future<std::optional<distkv::lock>> try_lock_with_async(slice name, const lock_options &options) const
    {
        return begin(options, take_if_acquired, [&](const distkv_options *all) {
            return distkv_client_try_lock_with_async(client_handle(), name, to_ttl(options.ttl), all);
        });
    }

    /// `campaign` with options.
    result<distkv::lock> campaign_with(slice name, slice value, const lock_options &options, time_limit wait = {}) const
    {
        distkv_lock *acquired = nullptr;
        distkv_error *failure = settings(options).call([&](const distkv_options *all) {
            return distkv_client_campaign_with(client_handle(), name, value, to_ttl(options.ttl), to_wait(wait), all,
                                               &acquired);
        });
        return outcome(failure, distkv::lock(acquired));
    }
    future<distkv::lock> campaign_with_async(slice name, slice value, const lock_options &options,
                                             time_limit wait = {}) const
    {
        return begin(options, take_lock, [&](const distkv_options *all) {
            return distkv_client_campaign_with_async(client_handle(), name, value, to_ttl(options.ttl), to_wait(wait),
                                                     all);
        });
    }

    /// The value of an election's leader, with its fencing token as the revision; nothing if there is no leader.
    result<std::optional<value>> leader(slice name, time_limit timeout = {}) const
    {
        distkv_bytes *found = nullptr;
        std::uint64_t token = 0;
        distkv_error *failure = settings(timeout).call([&](const distkv_options *options) {
            return distkv_client_leader(client_handle(), name, options, &found, &token);
        });
        return outcome(failure, to_value(found, token));
    }
    future<std::optional<value>> leader_async(slice name, time_limit timeout = {}) const
    {
        return begin(timeout, take_value, [&](const distkv_options *options) {
            return distkv_client_leader_async(client_handle(), name, options);
        });
    }

    /// Watches an election: the current leader, if there is one, and then each change. An event has the leader's value,
    /// or none if there is no leader, and the token as its revision.
    result<distkv::watch> observe(slice name, time_limit timeout = {}) const
    {
        distkv_watch *opened = nullptr;
        distkv_error *failure = settings(timeout).call([&](const distkv_options *options) {
            return distkv_client_observe(client_handle(), name, options, &opened);
        });
        return outcome(failure, distkv::watch(opened));
    }
    future<distkv::watch> observe_async(slice name, time_limit timeout = {}) const
    {
        return begin(timeout, take_handle<distkv::watch, distkv_watch, distkv_future_get_watch>,
                     [&](const distkv_options *options) {
                         return distkv_client_observe_async(client_handle(), name, options);
                     });
    }

    /// Opens a watch, and blocks until it is active: every later change is delivered. errc::not_found if the history
    /// after the cursor is no longer kept.
    result<distkv::watch> watch(const watch_options &options) const
    {
        distkv_watch *opened = nullptr;
        distkv_error *failure = settings(options).call(
            [&](const distkv_options *converted) { return distkv_client_watch(client_handle(), converted, &opened); });
        return outcome(failure, distkv::watch(opened));
    }
    future<distkv::watch> watch_async(const watch_options &options) const
    {
        return begin(
            options, take_handle<distkv::watch, distkv_watch, distkv_future_get_watch>,
            [&](const distkv_options *converted) { return distkv_client_watch_async(client_handle(), converted); });
    }

    /// The queue with this name, which has 1 to 200 bytes and no "/". Makes no network call; queues need not be created.
    distkv::queue queue(std::string name) const & { return {client_handle(), std::move(name)}; }
    /// The queue would outlive a temporary client.
    distkv::queue queue(std::string name) const && = delete;

    /// As queue::work, for 1 to 64 queues that take turns. The names are in braces, or any range; job::queue tells the
    /// handler which one a job is from.
    template <class Handler, class Names = std::initializer_list<slice>>
    result<void> work(const Names &queues, Handler handler, const worker_options &options = {},
                      const worker_stop &stop = {}) const
    {
        const auto &all = kept(queues);
        return job_runner::work(client_handle(), to_slices(all), handler, options, stop);
    }

private:
    const distkv_client *client_handle() const noexcept { return static_cast<const Client *>(this)->handle(); }

    template <class Read>
    static result<std::optional<key_ttl>> read_ttl(Read read)
    {
        bool found = false;
        std::uint64_t remaining_ms = 0;
        key_ttl expiry;
        distkv_error *failure = read(&found, &remaining_ms, &expiry.leased, &expiry.revision);
        if (remaining_ms != UINT64_MAX) {
            expiry.remaining = from_ms(remaining_ms);
        }
        return outcome(failure, found ? std::optional(expiry) : std::nullopt);
    }
    static result<std::optional<key_ttl>> take_ttl(const distkv_future *from)
    {
        return read_ttl([from](auto... outputs) { return distkv_future_get_ttl(from, outputs...); });
    }

    template <class Owner, class Handle, distkv_error *(*Get)(const distkv_future *, Handle **)>
    static result<Owner> take_handle(const distkv_future *from)
    {
        Handle *taken = nullptr;
        distkv_error *failure = Get(from, &taken);
        return outcome(failure, Owner(taken));
    }

    static result<distkv::lock> take_lock(const distkv_future *from)
    {
        return take_handle<distkv::lock, distkv_lock, distkv_future_get_lock>(from);
    }
    static result<std::optional<distkv::lock>> take_if_acquired(const distkv_future *from)
    {
        distkv_lock *acquired = nullptr;
        distkv_error *failure = distkv_future_get_lock(from, &acquired);
        return if_acquired(failure, acquired);
    }

    static result<std::optional<distkv::lock>> if_acquired(distkv_error *failure, distkv_lock *from)
    {
        return outcome(failure, from != nullptr ? std::optional(distkv::lock(from)) : std::nullopt);
    }
};

} // namespace detail
} // namespace distkv

#endif
