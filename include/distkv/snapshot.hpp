/// Reads of any number of keys at one instant. docs/reference/transactions.md has their semantics.

#ifndef DISTKV_SNAPSHOT_HPP
#define DISTKV_SNAPSHOT_HPP

#include "client.hpp"
#include "error.hpp"
#include "future.hpp"
#include "settings.hpp"

namespace distkv {

/// The state of all keys at one instant, from client::snapshot. Its methods are those of the client. It holds no lock,
/// and is thread-safe.
///
/// The nodes keep the values that are replaced meanwhile, until it is destroyed, so it must outlive its scans. It also
/// ends with its client, after 10 minutes without a read, and if a node that holds a part of it stops. In the last two
/// cases its reads fail with errc::unavailable.
class snapshot : private client {
public:
    /// Takes ownership of a snapshot from the C interface.
    explicit snapshot(distkv_client *from) : client(from) {}

    using client::close;
    using client::count;
    using client::count_async;
    using client::get;
    using client::get_async;
    using client::get_many;
    using client::get_many_async;
    using client::handle;
    using client::scan;
};

inline result<snapshot> client::snapshot(time_limit timeout) const
{
    distkv_client *taken = nullptr;
    distkv_error *failure = detail::settings(timeout).call(
        [&](const distkv_options *settings) { return distkv_client_snapshot(handle(), settings, &taken); });
    return detail::outcome(failure, distkv::snapshot(taken));
}

namespace detail {

inline result<snapshot> take_snapshot(const distkv_future *from)
{
    distkv_client *taken = nullptr;
    distkv_error *failure = distkv_future_get_client(from, &taken);
    return outcome(failure, snapshot(taken));
}

} // namespace detail

inline future<snapshot> client::snapshot_async(time_limit timeout) const
{
    return detail::begin(timeout, detail::take_snapshot, [&](const distkv_options *settings) {
        return distkv_client_snapshot_async(handle(), settings);
    });
}

} // namespace distkv

#endif
