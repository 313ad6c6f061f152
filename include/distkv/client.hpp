/// The client and its key-value operations.

#ifndef DISTKV_CLIENT_HPP
#define DISTKV_CLIENT_HPP

#include <cstdint>
#include <exception>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "access.hpp"
#include "backup.hpp"
#include "batch.hpp"
#include "bytes.hpp"
#include "calls.hpp"
#include "coordination.hpp"
#include "error.hpp"
#include "future.hpp"
#include "options.hpp"
#include "scaling.hpp"
#include "scan.hpp"
#include "settings.hpp"
#include "transaction.hpp"

namespace distkv {

class snapshot;

/// A key-value client, through an in-process node (node::client) or over the network. Keys have 1 byte to 16 KiB,
/// values up to 8 MiB. A change is stored on a majority of the key's replicas when its call returns. The methods for
/// counters, prefixes, administration and access control are in calls.hpp; transact and commit in transaction.hpp;
/// those for TTLs, leases, locks, elections and watches in coordination.hpp; backup and restore in backup.hpp; the
/// _by_partition forms of multi-key calls in scaling.hpp.
class client : public detail::forwarded_methods<client>,
               public detail::transaction_methods<client>,
               public detail::coordination_methods<client>,
               public detail::backup_methods<client>,
               public detail::scaling_methods<client> {
public:
    /// Connects to a cluster, and blocks until a member has responded. `endpoints` are the "HOST:PORT" of members,
    /// separated by commas, a distkv:// URL, or the directory of a shared store. The timeout (default: 5 s) is also
    /// that of the client's calls. `named` sets any client option by name.
    static result<client> connect(const std::string &endpoints, time_limit timeout = {},
                                  const named_settings &named = {})
    {
        distkv_client *opened = nullptr;
        distkv_error *failure = detail::settings(timeout, named).call([&](const distkv_options *settings) {
            return distkv_client_open(endpoints.c_str(), settings, &opened);
        });
        return detail::outcome(failure, client(opened));
    }
    static future<client> connect_async(const std::string &endpoints, time_limit timeout = {},
                                        const named_settings &named = {})
    {
        return detail::begin(detail::settings(timeout, named), take_client, [&](const distkv_options *settings) {
            return distkv_client_open_async(endpoints.c_str(), settings);
        });
    }

    /// Opens a store in a directory: starts a node in this process, and returns a client of it. Closing or destroying
    /// the client stops the node. `named` sets node options by name.
    static result<client> open(const std::string &data_dir, const named_settings &named = {})
    {
        distkv_client *opened = nullptr;
        distkv_error *failure = detail::settings(time_limit{}, named).call([&](const distkv_options *settings) {
            return distkv_client_open_store(data_dir.c_str(), settings, &opened);
        });
        return detail::outcome(failure, client(opened));
    }
    static future<client> open_async(const std::string &data_dir, const named_settings &named = {})
    {
        return detail::begin(detail::settings(time_limit{}, named), take_client, [&](const distkv_options *settings) {
            return distkv_client_open_store_async(data_dir.c_str(), settings);
        });
    }

    /// Opens a store that other processes of this machine may open in the same way. One of them runs the node, and
    /// another takes over when it ends. `named` sets node options by name.
    static result<client> open_shared(const std::string &data_dir, const named_settings &named = {})
    {
        distkv_client *opened = nullptr;
        distkv_error *failure = detail::settings(time_limit{}, named).call([&](const distkv_options *settings) {
            return distkv_client_open_shared(data_dir.c_str(), settings, &opened);
        });
        return detail::outcome(failure, client(opened));
    }
    static future<client> open_shared_async(const std::string &data_dir, const named_settings &named = {})
    {
        return detail::begin(detail::settings(time_limit{}, named), take_client, [&](const distkv_options *settings) {
            return distkv_client_open_shared_async(data_dir.c_str(), settings);
        });
    }

    /// Takes ownership of a client from the C interface.
    explicit client(distkv_client *from) : handle_(from) {}

    /// Sets the value of a key and returns the new revision.
    result<std::uint64_t> put(slice key, slice value, const write_options &options = {}) const
    {
        std::uint64_t revision = 0;
        distkv_error *failure = detail::settings(options).call([&](const distkv_options *settings) {
            return distkv_client_put(handle(), key, value, settings, &revision);
        });
        return detail::outcome(failure, revision);
    }
    future<std::uint64_t> put_async(slice key, slice value, const write_options &options = {}) const
    {
        return detail::begin(options, take_revision, [&](const distkv_options *settings) {
            return distkv_client_put_async(handle(), key, value, settings);
        });
    }

    /// Returns the value of a key, or std::nullopt if it is absent, which is not an error.
    result<std::optional<value>> get(slice key, const read_options &options = {}) const
    {
        distkv_bytes *bytes = nullptr;
        std::uint64_t revision = 0;
        distkv_error *failure = detail::settings(options).call([&](const distkv_options *settings) {
            return distkv_client_get(handle(), key, settings, nullptr, &bytes, &revision);
        });
        return detail::outcome(failure, detail::to_value(bytes, revision));
    }
    future<std::optional<value>> get_async(slice key, const read_options &options = {}) const
    {
        return detail::begin(options, detail::take_value, [&](const distkv_options *settings) {
            return distkv_client_get_async(handle(), key, settings);
        });
    }

    /// Deletes a key and returns whether it existed.
    result<bool> erase(slice key, const write_options &options = {}) const
    {
        bool existed = false;
        distkv_error *failure = detail::settings(options).call(
            [&](const distkv_options *settings) { return distkv_client_delete(handle(), key, settings, &existed); });
        return detail::outcome(failure, existed);
    }
    future<bool> erase_async(slice key, const write_options &options = {}) const
    {
        return detail::begin(options, take_existed, [&](const distkv_options *settings) {
            return distkv_client_delete_async(handle(), key, settings);
        });
    }

    /// An atomic read-modify-write that retries on conflict. `change` is called on this thread with the value as a
    /// std::optional<std::string_view>, valid until it returns. It returns a std::string, or a std::optional of one;
    /// std::nullopt leaves the key unchanged. Its exceptions propagate to the caller. Returns the new revision, or 0 if
    /// nothing was written.
    template <class Change>
    result<std::uint64_t> update(slice key, Change change, time_limit timeout = {}) const
    {
        return update_with<Change &>(key, change, {{}, {}, {}, timeout});
    }
    /// The same with `ttl`, which restarts, or `keep_ttl`.
    template <class Change>
    result<std::uint64_t> update_with(slice key, Change change, const put_options &options) const
    {
        std::uint64_t revision = 0;
        updating<Change> state{change, nullptr};
        distkv_error *failure = detail::settings(options).call([&](const distkv_options *settings) {
            return distkv_client_update(handle(), key, updating<Change>::call, &state, settings, &revision);
        });
        auto updated = detail::outcome(failure, revision);
        if (state.thrown != nullptr) {
            std::rethrow_exception(state.thrown);
        }
        return updated;
    }

    /// Starts `update`. `change` runs on the callback thread (see future::on_ready), where an uncaught exception
    /// terminates the process. It is also destroyed there once it is no longer needed.
    template <class Change>
    future<std::uint64_t> update_async(slice key, Change change, time_limit timeout = {}) const
    {
        return update_with_async(key, std::move(change), {{}, {}, {}, timeout});
    }
    template <class Change>
    future<std::uint64_t> update_with_async(slice key, Change change, const put_options &options) const
    {
        auto call = [](distkv_update *update, bool found, distkv_slice old, void *data) noexcept {
            make(*static_cast<Change *>(data), update, found, old);
        };
        auto release = [](void *data) noexcept { delete static_cast<Change *>(data); };
        return detail::begin(options, take_revision, [&](const distkv_options *settings) {
            auto *data = new Change(std::move(change));
            return distkv_client_update_async(handle(), key, call, release, data, settings);
        });
    }

    /// Like `increment`, with `keep_ttl`, or with a `ttl` that is set only if the key has no expiry yet.
    result<std::int64_t> increment_with(slice key, std::int64_t by, const put_options &options) const
    {
        std::int64_t sum = 0;
        distkv_error *failure = detail::settings(options).call(
            [&](const distkv_options *given) { return distkv_client_increment(handle(), key, by, given, &sum); });
        return detail::outcome(failure, sum);
    }
    future<std::int64_t> increment_with_async(slice key, std::int64_t by, const put_options &options) const
    {
        const auto take = detail::take_number<std::int64_t, distkv_future_get_integer>;
        return detail::begin(options, take, [&](const distkv_options *given) {
            return distkv_client_increment_async(handle(), key, by, given);
        });
    }

    /// Reads many keys, given as a braced list or a range of elements convertible to slice, such as
    /// std::vector<std::string>. They are read at one instant, unless the read is stale.
    template <class Keys = std::initializer_list<slice>>
    result<answers<std::optional<value>>> get_many(const Keys &keys, const read_options &options = {}) const
    {
        const auto &all = detail::kept(keys);
        std::vector<distkv_slice> slices = detail::to_slices(all);
        distkv_answers *found = nullptr;
        distkv_error *failure = detail::settings(options).call([&](const distkv_options *settings) {
            return distkv_client_get_many(handle(), slices.data(), slices.size(), settings, &found);
        });
        return detail::to_answers<std::optional<value>>(failure, found);
    }
    template <class Keys = std::initializer_list<slice>>
    future<answers<std::optional<value>>> get_many_async(const Keys &keys, const read_options &options = {}) const
    {
        const auto &all = detail::kept(keys);
        std::vector<distkv_slice> slices = detail::to_slices(all);
        return detail::begin(options, detail::take_answers<std::optional<value>>, [&](const distkv_options *settings) {
            return distkv_client_get_many_async(handle(), slices.data(), slices.size(), settings);
        });
    }

    /// Sets the values of many keys: pairs in braces, or a range of pairs, such as std::map<std::string, std::string>.
    /// Returns a result with the new revision for each; `all()` gives the plain values. As `batch`, with only puts.
    template <class Pairs = std::initializer_list<std::pair<slice, slice>>>
    result<answers<std::uint64_t>> put_many(const Pairs &pairs, time_limit timeout = {}) const
    {
        return put_many_with(pairs, {{}, {}, {}, timeout});
    }
    /// The same with `ttl`, `lease` or `keep_ttl` for every key.
    template <class Pairs = std::initializer_list<std::pair<slice, slice>>>
    result<answers<std::uint64_t>> put_many_with(const Pairs &pairs, const put_options &options) const
    {
        const auto &all = detail::kept(pairs);
        auto [keys, values] = detail::to_columns(all);
        distkv_answers *put = nullptr;
        distkv_error *failure = detail::settings(options).call([&, &keys = keys, &values = values](auto *settings) {
            return distkv_client_put_many(handle(), keys.data(), values.data(), keys.size(), settings, &put);
        });
        return detail::to_answers<std::uint64_t>(failure, put);
    }
    template <class Pairs = std::initializer_list<std::pair<slice, slice>>>
    future<answers<std::uint64_t>> put_many_async(const Pairs &pairs, time_limit timeout = {}) const
    {
        return put_many_with_async(pairs, {{}, {}, {}, timeout});
    }
    template <class Pairs = std::initializer_list<std::pair<slice, slice>>>
    future<answers<std::uint64_t>> put_many_with_async(const Pairs &pairs, const put_options &options) const
    {
        const auto &all = detail::kept(pairs);
        auto [keys, values] = detail::to_columns(all);
        return detail::begin(
            options, detail::take_answers<std::uint64_t>, [&, &keys = keys, &values = values](auto *settings) {
                return distkv_client_put_many_async(handle(), keys.data(), values.data(), keys.size(), settings);
            });
    }

    /// Applies a batch. It makes all changes or none.
    /// Each change has its own result, and `all()` gives their plain values. The batch itself is not modified.
    result<answers<change>> batch(const distkv::batch &changes, time_limit timeout = {}) const
    {
        distkv_answers *made = nullptr;
        distkv_error *failure = detail::settings(timeout).call([&](const distkv_options *settings) {
            return distkv_client_batch(handle(), changes.handle(), settings, &made);
        });
        return detail::to_answers<change>(failure, made);
    }
    future<answers<change>> batch_async(const distkv::batch &changes, time_limit timeout = {}) const
    {
        return detail::begin(timeout, detail::take_answers<change>, [&](const distkv_options *settings) {
            return distkv_client_batch_async(handle(), changes.handle(), settings);
        });
    }

    /// Creates an ordered scan, without reading yet. Each page of a partition comes from one point-in-time view. A key
    /// that exists throughout the scan is returned exactly once, despite concurrent writes.
    result<distkv::scan> scan(const scan_options &options = {}) const
    {
        distkv_scan *begun = nullptr;
        distkv_error *failure = detail::settings(options).call(
            [&](const distkv_options *settings) { return distkv_client_scan(handle(), settings, &begun); });
        return detail::outcome(failure, distkv::scan(begun));
    }

    /// Returns the state of all keys at one instant during this call; see snapshot.hpp.
    inline result<distkv::snapshot> snapshot(time_limit timeout = {}) const;
    inline future<distkv::snapshot> snapshot_async(time_limit timeout = {}) const;

    /// Closes the client: calls in flight end, and later ones fail with errc::closed. Other clients are unaffected.
    result<void> close() const { return detail::outcome(distkv_client_close(handle())); }

    /// For the functions of distkv.h. This object keeps ownership.
    distkv_client *handle() const noexcept { return handle_.get(); }

private:
    /// The function of an update, as the C interface calls it.
    template <class Change>
    struct updating {
        Change &change;
        std::exception_ptr thrown;

        static void call(distkv_update *update, bool found, distkv_slice old, void *data) noexcept
        {
            auto &self = *static_cast<updating *>(data);
#if defined(__cpp_exceptions)
            try {
                make(self.change, update, found, old);
            } catch (...) {
                self.thrown = std::current_exception();
            }
#else
            make(self.change, update, found, old);
#endif
        }
    };

    /// Has a function make a new value of the old one.
    template <class Change>
    static void make(Change &change, distkv_update *update, bool found, distkv_slice old)
    {
        std::optional<std::string_view> before;
        if (found) {
            before.emplace(reinterpret_cast<const char *>(old.data), old.len);
        }
        std::optional<std::string> after = change(before);
        if (after) {
            distkv_update_put(update, slice(*after));
        }
    }

    static result<client> take_client(const distkv_future *from)
    {
        distkv_client *opened = nullptr;
        distkv_error *failure = distkv_future_get_client(from, &opened);
        return detail::outcome(failure, client(opened));
    }
    static result<std::uint64_t> take_revision(const distkv_future *from)
    {
        std::uint64_t revision = 0;
        distkv_error *failure = distkv_future_get_revision(from, &revision);
        return detail::outcome(failure, revision);
    }
    static result<bool> take_existed(const distkv_future *from)
    {
        bool existed = false;
        distkv_error *failure = distkv_future_get_existed(from, &existed);
        return detail::outcome(failure, existed);
    }

    struct free {
        void operator()(distkv_client *client) const noexcept { distkv_client_free(client); }
    };
    std::unique_ptr<distkv_client, free> handle_;
};

} // namespace distkv

#endif
