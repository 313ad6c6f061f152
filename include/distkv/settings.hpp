/// Options on their way to the C interface.

#ifndef DISTKV_SETTINGS_HPP
#define DISTKV_SETTINGS_HPP

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "bytes.hpp"
#include "options.hpp"

namespace distkv {
namespace detail {

/// Milliseconds as the C interface has them: no less than 0, and 49 days at most.
inline std::uint32_t to_ms(std::chrono::milliseconds time) noexcept
{
    return static_cast<std::uint32_t>(std::clamp<std::chrono::milliseconds::rep>(time.count(), 0, UINT32_MAX));
}

/// How long to wait, where the C interface waits without bound for 0.
inline std::uint32_t to_wait(time_limit timeout) noexcept
{
    return timeout ? std::max<std::uint32_t>(to_ms(*timeout), 1) : 0;
}

/// A TTL or delay for the C interface. A negative one becomes 0, which the library rejects as a TTL.
inline std::uint64_t to_ttl(std::chrono::milliseconds time) noexcept
{
    return static_cast<std::uint64_t>(std::max<std::chrono::milliseconds::rep>(time.count(), 0));
}

inline std::chrono::milliseconds from_ms(std::uint64_t ms) noexcept
{
    return std::chrono::milliseconds(static_cast<std::chrono::milliseconds::rep>(ms));
}

/// A name cut off at a NUL could be another user's or node's, so it is replaced by one that the library rejects.
inline const char *to_name(const std::string &name) noexcept
{
    return name.find('\0') == std::string::npos ? name.c_str() : "(contains NUL)";
}

/// Borrows the key of a fence.
inline distkv_fence to_fence(const fence &from) noexcept
{
    return {slice(from.key), from.token};
}

/// The options of the C interface, made of those above. None are made as long as nothing is set. The first setting that
/// was refused is what the call fails with.
class settings {
public:
    settings(const time_limit &timeout) { within(timeout); }
    settings(const time_limit &timeout, const named_settings &named)
    {
        within(timeout);
        by_name(named);
    }
    settings(const read_options &options) { read(options); }
    settings(const write_options &options)
    {
        within(options.timeout);
        set(distkv_options_set_if_revision, options.if_revision);
        flag(distkv_options_set_if_absent, options.if_absent);
    }
    settings(const write_options &options, const fence &held) : settings(options)
    {
        tell(distkv_options_set_fence, to_fence(held));
    }
    settings(const put_options &options)
        : settings(write_options{options.timeout, options.if_revision, options.if_absent})
    {
        if (options.ttl) {
            tell(distkv_options_set_ttl_ms, to_ttl(*options.ttl));
        }
        set(distkv_options_set_keep_ttl, options.keep_ttl);
        if (options.lease) {
            tell(distkv_options_set_lease, static_cast<std::uint64_t>(*options.lease));
        }
        if (options.fence) {
            tell(distkv_options_set_fence, to_fence(*options.fence));
        }
    }
    settings(const watch_options &options)
    {
        within(options.timeout);
        binary(distkv_options_set_key, options.key);
        binary(distkv_options_set_prefix, options.prefix);
        flag(distkv_options_set_initial, options.initial);
        flag(distkv_options_set_mark_synced, options.mark_synced);
        binary(distkv_options_set_cursor, options.cursor);
    }
    settings(const lock_options &options)
    {
        text(distkv_options_set_label, options.label);
        flag(distkv_options_set_manual_renewal, options.manual_renewal);
    }
    settings(const claim_options &options)
    {
        set(distkv_options_set_max_attempts, options.max_attempts);
        flag(distkv_options_set_manual_renewal, options.manual_renewal);
    }
    settings(const claim_options &options, const backoff_options &delays) : settings(options)
    {
        duration(distkv_options_set_backoff_ms, delays.backoff);
        duration(distkv_options_set_max_backoff_ms, delays.max_backoff);
    }
    settings(const worker_options &options)
    {
        set(distkv_options_set_concurrency, options.concurrency);
        set(distkv_options_set_max_attempts, options.max_attempts);
        duration(distkv_options_set_ttl_ms, options.ttl);
        duration(distkv_options_set_backoff_ms, options.backoff);
        duration(distkv_options_set_max_backoff_ms, options.max_backoff);
        duration(distkv_options_set_time_limit_ms, options.time_limit);
        duration(distkv_options_set_stop_timeout_ms, options.stop_timeout);
    }
    settings(const lease_options &options)
    {
        within(options.timeout);
        flag(distkv_options_set_manual_renewal, options.manual_renewal);
    }
    settings(const scan_options &options)
    {
        read({options.timeout, options.consistency, options.prefer});
        range(distkv_options_set_prefix, options.prefix);
        range(distkv_options_set_start, options.start);
        range(distkv_options_set_end, options.end);
        range(distkv_options_set_after, options.after);
        flag(distkv_options_set_reverse, options.reverse);
        set(distkv_options_set_limit, options.limit);
        flag(distkv_options_set_keys_only, options.keys_only);
    }
    settings(const node_options &options)
    {
        within(options.timeout);
        text(distkv_options_set_listen, options.listen);
        text(distkv_options_set_advertise, options.advertise);
        text(distkv_options_set_data_dir, options.data_dir);
        for (const std::string &address : options.join) {
            text(distkv_options_add_join, address);
        }
        flag(distkv_options_set_bootstrap, options.bootstrap);
        set(distkv_options_set_partitions, options.partitions);
        set(distkv_options_set_replication_factor, options.replication_factor);
        set(distkv_options_set_vnodes, options.vnodes);
        set(distkv_options_set_bootstrap_expect, options.bootstrap_expect);
        set(distkv_options_set_feature_level, options.feature_level);
        text(distkv_options_set_zone, options.zone);
        set(distkv_options_set_weight, options.weight);
        set(distkv_options_set_memory_limit, options.memory_limit);
        set(distkv_options_set_log_budget, options.log_budget);
        set(distkv_options_set_disk_reserve, options.disk_reserve);
        set(distkv_options_set_snapshot_rate, options.snapshot_rate);
        set(distkv_options_set_compaction_rate, options.compaction_rate);
        if (options.heartbeat_interval) {
            tell(distkv_options_set_heartbeat_interval_ms, to_ms(*options.heartbeat_interval));
        }
        if (options.election_timeout) {
            tell(distkv_options_set_election_timeout_ms, to_ms(*options.election_timeout));
        }
        by_name(options.settings);
    }
    settings(const tuning &tuning)
    {
        within(tuning.timeout);
        set(distkv_options_set_moves_per_node, tuning.moves_per_node);
        set(distkv_options_set_move_rate, tuning.move_rate);
        set(distkv_options_set_paused, tuning.paused);
        if (tuning.dead_node_timeout) {
            std::uint64_t ms = to_ms(*tuning.dead_node_timeout);
            set(distkv_options_set_dead_node_timeout_ms, std::optional(ms));
        }
        set(distkv_options_set_max_dead_fraction, tuning.max_dead_fraction);
    }
    settings(const scaling_options &options)
    {
        within(options.timeout);
        set(distkv_options_set_target_replication_factor, options.replication_factor);
        set(distkv_options_set_auto_split, options.auto_split);
        set(distkv_options_set_split_size, options.split_size);
    }
    settings(const backup_options &options)
    {
        within(options.timeout);
        set(distkv_options_set_backup_rate, options.rate);
    }
    settings(const restore_options &options)
    {
        within(options.timeout);
        set(distkv_options_set_revision_floor, options.revision_floor);
        set(distkv_options_set_keep_tokens, options.keep_tokens);
        set(distkv_options_set_partitions, options.partitions);
        set(distkv_options_set_replication_factor, options.replication_factor);
    }
    settings(const settings &) = delete;
    settings &operator=(const settings &) = delete;
    ~settings()
    {
        distkv_error_free(refused_);
        distkv_options_free(options_);
    }

    /// Adds distkv_options_set_by_partition.
    settings &&by_partition() &&
    {
        flag(distkv_options_set_by_partition, true);
        return std::move(*this);
    }

    /// Makes a call with them that returns an error or NULL, unless a setting was refused.
    template <class Call>
    distkv_error *call(Call call)
    {
        return refused_ != nullptr ? std::exchange(refused_, nullptr) : call(options_);
    }

    const distkv_options *get() const noexcept { return options_; }
    distkv_error *refused() noexcept { return std::exchange(refused_, nullptr); }

private:
    template <class Value>
    using setter = distkv_error *(*)(distkv_options *, Value);

    /// Allocates the options on first use. False once a setting has been rejected.
    bool ready()
    {
        if (options_ == nullptr) {
            options_ = distkv_options_new();
        }
        return refused_ == nullptr;
    }
    template <class Value>
    void tell(setter<Value> apply, Value value)
    {
        if (ready()) {
            refused_ = apply(options_, value);
        }
    }
    template <class Value>
    void set(setter<Value> apply, const std::optional<Value> &value)
    {
        if (value) {
            tell(apply, *value);
        }
    }
    void duration(setter<std::uint64_t> apply, const std::optional<std::chrono::milliseconds> &value)
    {
        if (value) {
            tell(apply, to_ttl(*value));
        }
    }
    void flag(setter<bool> apply, bool value)
    {
        if (value) {
            tell(apply, value);
        }
    }
    void text(setter<const char *> apply, const std::optional<std::string> &value)
    {
        if (value) {
            tell(apply, value->c_str());
        }
    }
    void binary(setter<distkv_slice> apply, const std::optional<std::string> &value)
    {
        if (value) {
            tell<distkv_slice>(apply, slice(*value));
        }
    }
    void range(setter<distkv_slice> apply, const std::string &value)
    {
        if (!value.empty()) {
            tell(apply, {reinterpret_cast<const std::uint8_t *>(value.data()), value.size()});
        }
    }
    void by_name(const named_settings &named)
    {
        for (const auto &[name, value] : named) {
            if (ready()) {
                refused_ = distkv_options_set(options_, name.c_str(), value.c_str());
            }
        }
    }
    void within(const time_limit &timeout)
    {
        if (timeout) {
            tell(distkv_options_set_timeout_ms, to_ms(*timeout));
        }
    }
    void read(const read_options &options)
    {
        within(options.timeout);
        if (options.consistency != consistency::linearizable) {
            tell(distkv_options_set_consistency, static_cast<int>(options.consistency));
        }
        if (options.prefer != prefer::leader) {
            tell(distkv_options_set_prefer, static_cast<int>(options.prefer));
        }
    }

    distkv_options *options_ = nullptr;
    distkv_error *refused_ = nullptr;
};

} // namespace detail
} // namespace distkv

#endif
