/// Leases. docs/reference/coordination.md has their semantics.

#ifndef DISTKV_LEASE_HPP
#define DISTKV_LEASE_HPP

#include <chrono>
#include <cstdint>
#include <memory>

#include "error.hpp"
#include "future.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {

/// A lease from client::lease. The library renews it in the background, and the keys attached to it are deleted when it
/// ends. Unless `revoke` or `revoke_async` was called, the destructor revokes it and blocks for up to the client's
/// timeout (but not inside a callback). Destroy it before the client. Thread-safe.
class [[nodiscard]] lease {
public:
    /// Takes ownership of a lease from the C interface.
    explicit lease(distkv_lease *from) noexcept : handle_(from) {}

    /// For put_options::lease, with any client of the cluster.
    lease_id id() const noexcept { return static_cast<lease_id>(distkv_lease_id(handle())); }

    /// The TTL that it was created with.
    std::chrono::milliseconds ttl() const noexcept { return detail::from_ms(distkv_lease_ttl_ms(handle())); }

    /// Whether it may have ended: no renewal was confirmed for a whole TTL, it was revoked, or its client was closed.
    /// Once true, it stays true.
    bool is_lost() const noexcept { return distkv_lease_is_lost(handle()); }

    /// Blocks until it is lost; without a timeout, for as long as that takes. False on timeout.
    result<bool> wait_lost(time_limit timeout = {}) const
    {
        bool lost = false;
        distkv_error *failure = distkv_lease_wait_lost(handle(), detail::to_wait(timeout), &lost);
        return detail::outcome(failure, lost);
    }
    future<void> wait_lost_async() const { return {distkv_lease_wait_lost_async(handle()), detail::take_nothing}; }

    /// Ends it, and blocks until its keys are deleted. Revoking twice is not an error.
    result<void> revoke() const { return detail::outcome(distkv_lease_revoke(handle())); }
    future<void> revoke_async() const { return {distkv_lease_revoke_async(handle()), detail::take_nothing}; }

    /// Restarts its TTL; see lease_options::manual_renewal. errc::not_found if it may have been lost.
    result<void> renew() const { return detail::outcome(distkv_lease_renew(handle())); }
    future<void> renew_async() const { return {distkv_lease_renew_async(handle()), detail::take_nothing}; }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_lease *handle() const noexcept { return handle_.get(); }

private:
    struct free {
        void operator()(distkv_lease *owned) const noexcept { distkv_lease_free(owned); }
    };
    std::unique_ptr<distkv_lease, free> handle_;
};

} // namespace distkv

#endif
