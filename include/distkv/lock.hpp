/// Locks, and the leadership of elections. docs/reference/coordination.md has their semantics.

#ifndef DISTKV_LOCK_HPP
#define DISTKV_LOCK_HPP

#include <cstdint>
#include <memory>
#include <string>

#include "error.hpp"
#include "future.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {

/// A lock from client::lock or client::try_lock, or the leadership from client::campaign. The library renews it in the
/// background. Unless `release` or `release_async` was called, the destructor releases it and blocks for up to the
/// client's timeout (but not inside a callback). Thread-safe.
class [[nodiscard]] lock {
public:
    /// Takes ownership of a lock from the C interface.
    explicit lock(distkv_lock *from) noexcept : handle_(from) {}

    /// The fencing token, which is higher for each later holder.
    std::uint64_t token() const noexcept { return distkv_lock_token(handle()); }

    /// For writes that must be refused once this lock is lost.
    distkv::fence fence() const
    {
        const distkv_fence borrowed = distkv_lock_fence(handle());
        return {std::string(borrowed.key.data, borrowed.key.data + borrowed.key.len), borrowed.token};
    }

    /// Whether it may have been lost: no renewal was confirmed for a whole TTL, it was released, or its client was
    /// closed. Once true, it stays true. It can be lost right after this returns false, so protect writes with `fence`.
    bool is_lost() const noexcept { return distkv_lock_is_lost(handle()); }

    /// Blocks until it is lost; without a timeout, for as long as that takes. False on timeout.
    result<bool> wait_lost(time_limit timeout = {}) const
    {
        bool lost = false;
        distkv_error *failure = distkv_lock_wait_lost(handle(), detail::to_wait(timeout), &lost);
        return detail::outcome(failure, lost);
    }
    future<void> wait_lost_async() const { return {distkv_lock_wait_lost_async(handle()), detail::take_nothing}; }

    /// Releases the lock, or resigns the leadership. Returns whether it was still held.
    result<bool> release() const
    {
        bool held = false;
        distkv_error *failure = distkv_lock_release(handle(), &held);
        return detail::outcome(failure, held);
    }
    future<bool> release_async() const
    {
        return {distkv_lock_release_async(handle()), detail::take_number<bool, distkv_future_get_existed>};
    }

    /// Restarts its TTL; see lock_options::manual_renewal. errc::conflict if it may have been lost.
    result<void> renew() const { return detail::outcome(distkv_lock_renew(handle())); }
    future<void> renew_async() const { return {distkv_lock_renew_async(handle()), detail::take_nothing}; }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_lock *handle() const noexcept { return handle_.get(); }

private:
    struct free {
        void operator()(distkv_lock *owned) const noexcept { distkv_lock_free(owned); }
    };
    std::unique_ptr<distkv_lock, free> handle_;
};

} // namespace distkv

#endif
