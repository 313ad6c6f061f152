/// Options. Each struct is plain data, and unset fields take their defaults:
///
///     distkv::write_options once;
///     once.if_absent = true;
///     client.put("lock", "mine", once);                      // or, since C++20:
///     client.put("lock", "mine", {.if_absent = true});

#ifndef DISTKV_OPTIONS_HPP
#define DISTKV_OPTIONS_HPP

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "../distkv.h"

namespace distkv {

/// The timeout of a call; if empty, the client's timeout.
using time_limit = std::optional<std::chrono::milliseconds>;

/// Node or client options by name, as in {{"memory_limit", "64MiB"}}. See distkv_options_set in distkv.h.
using named_settings = std::map<std::string, std::string>;

/// The consistency level of a read.
enum class consistency : int {
    /// Sees every write acknowledged before the read began.
    linearizable = DISTKV_CONSISTENCY_LINEARIZABLE,
    /// Faster, and linearizable as long as the nodes' clocks run at nearly the same rate.
    lease = DISTKV_CONSISTENCY_LEASE,
    /// Reads the state of any replica, which may be out of date. Works without a quorum.
    stale = DISTKV_CONSISTENCY_STALE,
};

/// Which replica serves a read.
enum class prefer : int {
    leader = DISTKV_PREFER_LEADER,
    /// The in-process replica, or any that the client is connected to, at the requested consistency level.
    nearest = DISTKV_PREFER_NEAREST,
};

/// The options of a read.
struct read_options {
    time_limit timeout = {};
    distkv::consistency consistency = distkv::consistency::linearizable;
    distkv::prefer prefer = distkv::prefer::leader;
};

/// The options of a single-key write.
struct write_options {
    time_limit timeout = {};
    /// Only if the key has this revision, which is 0 for an absent one; else errc::conflict.
    std::optional<std::uint64_t> if_revision = {};
    /// Only if the key is absent; else errc::conflict.
    bool if_absent = false;
};

/// The id of a lease; see lease::id. Cast it to and from std::uint64_t to send it to another process.
enum class lease_id : std::uint64_t {};

/// Identifies one acquisition of a lock; see lock::fence. A write with a fence is refused once that lock is lost. It is
/// plain data, and may be sent to another process.
struct fence {
    /// The key that stores the lock.
    std::string key = {};
    std::uint64_t token = 0;
};

/// The options of client::put_with, put_many_with, update_with and increment_with, which reject the options that they
/// cannot apply. Without `ttl`, `lease` or `keep_ttl`, a put removes the key's expiry, and an update or increment keeps it.
struct put_options {
    /// The key is deleted after this time. Cannot be combined with a lease.
    std::optional<std::chrono::milliseconds> ttl = {};
    /// The key is deleted when this lease ends.
    std::optional<lease_id> lease = {};
    /// Only while this lock is held; else errc::conflict.
    std::optional<distkv::fence> fence = {};
    /// These are as in write_options.
    time_limit timeout = {};
    std::optional<std::uint64_t> if_revision = {};
    bool if_absent = false;
    /// Whether the key keeps its TTL or lease. Cannot be combined with a new one.
    std::optional<bool> keep_ttl = {};
};

/// The options of a watch. Set exactly one of `key` and `prefix`.
struct watch_options {
    std::optional<std::string> key = {};
    /// The empty prefix matches all keys.
    std::optional<std::string> prefix = {};
    /// Deliver the existing keys in key order first, and then the changes, with no gap. Ignored with a cursor.
    bool initial = false;
    /// Deliver one extra event (event::synced) when the watch has caught up with the state at its start.
    bool mark_synced = false;
    /// Resume after this cursor, from a watch on the same key or prefix and cluster.
    std::optional<std::string> cursor = {};
    /// The timeout for opening the watch.
    time_limit timeout = {};
};

/// The TTL of leases, locks and leadership unless one is given.
inline constexpr std::chrono::seconds default_ttl{10};

/// The options of client::lock_with, client::try_lock_with and client::campaign_with.
struct lock_options {
    /// How long it lasts without renewal.
    std::chrono::milliseconds ttl = default_ttl;
    /// Up to 256 bytes of UTF-8 that describe the holder to callers whose wait times out. Not for elections.
    std::optional<std::string> label = {};
    /// Only lock::renew renews it, so a holder that hangs loses it.
    bool manual_renewal = false;
};

/// The options of queue::claim.
struct claim_options {
    /// How long to wait for a job. By default there is no limit.
    time_limit wait = {};
    /// How long the claim lasts without renewal; at least 100 ms.
    std::chrono::milliseconds ttl = std::chrono::seconds(30);
    /// A job that was claimed this often, 25 by default, and not acknowledged goes to the dead-letter list.
    std::optional<std::uint32_t> max_attempts = {};
    /// Only job::renew renews the claim, so a consumer that hangs loses it.
    bool manual_renewal = false;
};

/// The delays between the attempts of a job, for queue::claim_with.
struct backoff_options {
    /// The delay after the first failure: 1 s by default. It doubles with each attempt, and jitter takes off up to half.
    std::optional<std::chrono::milliseconds> backoff = {};
    /// The delay at which the doubling stops: 10 minutes by default.
    std::optional<std::chrono::milliseconds> max_backoff = {};
};

/// The options of queue::work and client::work.
struct worker_options {
    /// How many handlers run at once, each on its own thread: 1 to 4,096, and 1 by default.
    std::optional<std::uint32_t> concurrency = {};
    /// How long a claim outlasts a worker that has crashed: 30 s by default, and at least 100 ms.
    std::optional<std::chrono::milliseconds> ttl = {};
    /// A job that has failed this often, 25 by default, goes to the dead-letter list.
    std::optional<std::uint32_t> max_attempts = {};
    /// The delay after the first failure: 1 s by default. It doubles with each attempt, and jitter takes off up to half.
    std::optional<std::chrono::milliseconds> backoff = {};
    /// The delay at which the doubling stops: 10 minutes by default.
    std::optional<std::chrono::milliseconds> max_backoff = {};
    /// An attempt fails if its handler takes longer: 30 minutes by default.
    std::optional<std::chrono::milliseconds> time_limit = {};
    /// How long running handlers get after a stop, before their jobs are released: 10 s by default.
    std::optional<std::chrono::milliseconds> stop_timeout = {};
};

/// The options of client::lease_with.
struct lease_options {
    /// How long it lasts without renewal.
    std::chrono::milliseconds ttl = default_ttl;
    /// Only lease::renew renews it, so a holder that hangs loses it.
    bool manual_renewal = false;
    /// The timeout of creating it.
    time_limit timeout = {};
};

/// The options of a scan: all keys with a prefix, or those from `start` (inclusive) to `end` (exclusive).
struct scan_options {
    std::string prefix = {};
    std::string start = {};
    std::string end = {};
    /// Scan in descending key order.
    bool reverse = false;
    /// The maximum number of pairs.
    std::optional<std::uint64_t> limit = {};
    /// Omit the values; they are returned empty.
    bool keys_only = false;
    /// The timeout for each page.
    time_limit timeout = {};
    distkv::consistency consistency = distkv::consistency::linearizable;
    distkv::prefer prefer = distkv::prefer::leader;
    /// Continue after this key, in the direction of the scan.
    std::string after = {};
};

/// The options of a node. Units, bounds and defaults are in distkv.h, at distkv_options_set_listen and so on.
struct node_options {
    std::optional<std::string> listen = {};
    std::optional<std::string> advertise = {};
    std::optional<std::string> data_dir = {};
    std::vector<std::string> join = {};
    bool bootstrap = false;
    std::optional<std::uint32_t> partitions = {};
    std::optional<std::uint32_t> replication_factor = {};
    std::optional<std::uint32_t> vnodes = {};
    std::optional<std::string> zone = {};
    std::optional<double> weight = {};
    std::optional<std::uint64_t> memory_limit = {};
    std::optional<std::uint64_t> log_budget = {};
    std::optional<std::uint64_t> disk_reserve = {};
    std::optional<std::uint64_t> snapshot_rate = {};
    std::optional<std::uint64_t> compaction_rate = {};
    /// The timeout for starting the node.
    time_limit timeout = {};
    std::optional<std::chrono::milliseconds> heartbeat_interval = {};
    std::optional<std::chrono::milliseconds> election_timeout = {};
    std::optional<std::uint32_t> bootstrap_expect = {};
    std::optional<std::uint32_t> feature_level = {};
    /// Any option by name. Overrides the fields above.
    named_settings settings = {};
};

/// The cluster settings that client::tune changes. Unset ones keep their value. See distkv.h for their ranges.
struct tuning {
    std::optional<std::uint32_t> moves_per_node = {};
    std::optional<std::uint64_t> move_rate = {};
    std::optional<bool> paused = {};
    std::optional<std::chrono::milliseconds> dead_node_timeout = {};
    std::optional<double> max_dead_fraction = {};
    /// The timeout of the call.
    time_limit timeout = {};
};

/// The settings that client::rescale changes and client::plan_scaling_json assumes. Unset ones keep their value.
struct scaling_options {
    /// Replicas of each partition: 1 to 9.
    std::optional<std::uint32_t> replication_factor = {};
    /// Whether partitions split automatically.
    std::optional<bool> auto_split = {};
    /// The stored bytes above which a partition splits automatically: 1 MiB to 1 TiB.
    std::optional<std::uint64_t> split_size = {};
    /// The timeout of the call.
    time_limit timeout = {};
};

/// The options of client::backup.
struct backup_options {
    /// The rate limit in uncompressed bytes per second; 0 for none. Default: 100 MiB.
    std::optional<std::uint64_t> rate = {};
    /// The timeout of each request.
    time_limit timeout = {};
};

/// The options of client::restore and distkv::restore.
struct restore_options {
    /// New revisions and fencing tokens are higher than this, and always higher than those of the backup.
    std::optional<std::uint64_t> revision_floor = {};
    /// For a data directory: the partition count. Default: the backup's.
    std::optional<std::uint32_t> partitions = {};
    /// For a data directory: the replication factor. Default: the backup's.
    std::optional<std::uint32_t> replication_factor = {};
    /// For a running cluster: the timeout of each request.
    time_limit timeout = {};
    /// Whether to restore the backup's access tokens, including any that have been revoked since. A backup that has
    /// tokens is refused until this is set.
    std::optional<bool> keep_tokens = {};
};

} // namespace distkv

#endif
