/// Multi-key calls that are atomic only per partition.

#ifndef DISTKV_SCALING_HPP
#define DISTKV_SCALING_HPP

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "batch.hpp"
#include "bytes.hpp"
#include "error.hpp"
#include "future.hpp"
#include "options.hpp"
#include "settings.hpp"

namespace distkv {
namespace detail {

/// The _by_partition methods of distkv::client.
template <class Client>
class scaling_methods {
public:
    /// Like get_many, but only the keys of one current partition are read from one point-in-time view.
    template <class Keys = std::initializer_list<slice>>
    result<answers<std::optional<value>>> get_many_by_partition(const Keys &keys,
                                                                const read_options &options = {}) const
    {
        const auto &all = kept(keys);
        std::vector<distkv_slice> slices = to_slices(all);
        distkv_answers *found = nullptr;
        distkv_error *failure = settings(options).by_partition().call([&](const distkv_options *given) {
            return distkv_client_get_many(c_client(), slices.data(), slices.size(), given, &found);
        });
        return to_answers<std::optional<value>>(failure, found);
    }
    template <class Keys = std::initializer_list<slice>>
    future<answers<std::optional<value>>> get_many_by_partition_async(const Keys &keys,
                                                                      const read_options &options = {}) const
    {
        const auto &all = kept(keys);
        std::vector<distkv_slice> slices = to_slices(all);
        return detail::begin(settings(options).by_partition(), take_answers<std::optional<value>>, [&](auto *given) {
            return distkv_client_get_many_async(c_client(), slices.data(), slices.size(), given);
        });
    }

    /// Like put_many, but only the writes to one current partition are atomic.
    template <class Pairs = std::initializer_list<std::pair<slice, slice>>>
    result<answers<std::uint64_t>> put_many_by_partition(const Pairs &pairs, time_limit timeout = {}) const
    {
        const auto &all = kept(pairs);
        const auto columns = to_columns(all);
        distkv_answers *put = nullptr;
        distkv_error *failure = settings(timeout).by_partition().call([&](const distkv_options *given) {
            const auto &[keys, values] = columns;
            return distkv_client_put_many(c_client(), keys.data(), values.data(), keys.size(), given, &put);
        });
        return to_answers<std::uint64_t>(failure, put);
    }
    template <class Pairs = std::initializer_list<std::pair<slice, slice>>>
    future<answers<std::uint64_t>> put_many_by_partition_async(const Pairs &pairs, time_limit timeout = {}) const
    {
        const auto &all = kept(pairs);
        const auto columns = to_columns(all);
        return detail::begin(settings(timeout).by_partition(), take_answers<std::uint64_t>, [&](auto *given) {
            const auto &[keys, values] = columns;
            return distkv_client_put_many_async(c_client(), keys.data(), values.data(), keys.size(), given);
        });
    }

    /// Like batch, but only the changes to one current partition are atomic. After a split, that saves a transaction.
    result<answers<change>> batch_by_partition(const distkv::batch &changes, time_limit timeout = {}) const
    {
        distkv_answers *made = nullptr;
        distkv_error *failure = settings(timeout).by_partition().call([&](const distkv_options *given) {
            return distkv_client_batch(c_client(), changes.handle(), given, &made);
        });
        return to_answers<change>(failure, made);
    }
    future<answers<change>> batch_by_partition_async(const distkv::batch &changes, time_limit timeout = {}) const
    {
        return detail::begin(settings(timeout).by_partition(), take_answers<change>, [&](const distkv_options *given) {
            return distkv_client_batch_async(c_client(), changes.handle(), given);
        });
    }

private:
    const distkv_client *c_client() const noexcept { return static_cast<const Client &>(*this).handle(); }
};

} // namespace detail
} // namespace distkv

#endif
