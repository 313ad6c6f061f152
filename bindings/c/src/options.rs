//! Options for nodes, clients, calls and cluster tuning.
#![allow(unsafe_code, reason = "exports are `no_mangle`")]

use std::ffi::c_char;
use std::fmt::Display;
use std::sync::LazyLock;
use std::time::Duration;

use kvcore::api::{
    CallOptions, ClaimOptions, Error, Expiry, Fence, Kind, LeaseId, LockOptions, NodeConfig,
    Rescale, Result, Retune, ScanOptions, Setting, SettingScope, SettingType, Settings, TtlOptions,
    WatchOptions, WorkerOptions,
};

use crate::error::distkv_error;
use crate::{bytes, guard, handles, unwind};

/// Options for a node, a client, a call, a scan, a watch, a backup, a restore or cluster tuning. Functions copy
/// the options that they are given, so the caller may change, reuse or free them afterwards. A function ignores
/// settings that do not apply to it, except that a write rejects a TTL, lease or fence that it cannot apply.
#[derive(Default)]
pub struct distkv_options {
    /// Large, and unused by most calls. The C++ wrapper creates options for each call.
    pub(crate) settings: LazyLock<Box<Settings>>,
    tuning: Retune,
    pub(crate) rescale: Rescale,
    pub(crate) by_partition: bool,
    pub(crate) call: CallOptions,
    pub(crate) scan: ScanOptions,
    pub(crate) lock: LockOptions,
    pub(crate) claim: ClaimOptions,
    pub(crate) worker: WorkerOptions,
    pub(crate) watch: WatchOptions,
    pub(crate) ttl: Option<Duration>,
    pub(crate) lease: Option<LeaseId>,
    pub(crate) keep_ttl: Option<bool>,
    /// A fence that could not be copied is kept as an error, so that no write goes ahead without it.
    pub(crate) fence: Option<Result<Fence>>,
    pub(crate) backup_rate: Option<u64>,
    pub(crate) revision_floor: u64,
    pub(crate) keep_tokens: Option<bool>,
    timeout: Option<Duration>,
}

impl distkv_options {
    pub(crate) fn for_node(options: *const distkv_options) -> Result<NodeConfig> {
        handles::with_optional(options, |options| {
            let Some(options) = options else { return Ok(NodeConfig::default()) };
            options.settings.node_config()
        })
    }

    pub(crate) fn for_client(options: *const distkv_options) -> Settings {
        get_or_default(options, |options| Settings::clone(&options.settings))
    }

    pub(crate) fn for_call(options: *const distkv_options) -> CallOptions {
        get_or_default(options, |options| CallOptions {
            timeout: options.timeout,
            ..options.call.clone()
        })
    }

    /// The options of a write that supports no TTL, lease or fence. Ignoring one would leave a key that never
    /// expires, or write without the lock.
    pub(crate) fn for_plain_write(options: *const distkv_options) -> Result<CallOptions> {
        distkv_options::reject_expiry(options)?;
        distkv_options::for_unfenced_write(options)
    }

    /// The TTL options of an increment or an update, which support no lease or fence.
    pub(crate) fn ttl_options(options: *const distkv_options) -> Result<TtlOptions> {
        distkv_options::for_unfenced_write(options)?;
        handles::with_optional(options, |options| match options {
            Some(distkv_options { lease: Some(_), .. }) => Err(unsupported("lease")),
            Some(&distkv_options { ttl, keep_ttl, .. }) => Ok(TtlOptions { ttl, keep_ttl }),
            None => Ok(TtlOptions::default()),
        })
    }

    /// The options of a write that supports no fence.
    pub(crate) fn for_unfenced_write(options: *const distkv_options) -> Result<CallOptions> {
        match distkv_options::fence(options)? {
            Some(_) => Err(unsupported("fence")),
            None => Ok(distkv_options::for_call(options)),
        }
    }

    /// Fails if a TTL, a lease or `keep_ttl` is set.
    pub(crate) fn reject_expiry(options: *const distkv_options) -> Result<()> {
        handles::with_optional(options, |options| match options {
            Some(distkv_options { ttl: Some(_), .. }) => Err(unsupported("ttl")),
            Some(distkv_options { lease: Some(_), .. }) => Err(unsupported("lease")),
            Some(distkv_options { keep_ttl: Some(true), .. }) => Err(unsupported("keep_ttl")),
            _ => Ok(()),
        })
    }

    /// When the key of a put expires.
    pub(crate) fn expiry(options: *const distkv_options) -> Result<Expiry> {
        handles::with_optional(options, |options| {
            options.map_or(Ok(Expiry::Never), |options| {
                Expiry::new(options.ttl, options.lease)?.keeping(options.keep_ttl == Some(true))
            })
        })
    }

    /// The lock that a write depends on.
    pub(crate) fn fence(options: *const distkv_options) -> Result<Option<Fence>> {
        handles::with_optional(options, |options| {
            let fence = options.and_then(|options| options.fence.as_ref());
            fence.map(|fence| fence.as_ref().cloned().map_err(Error::duplicate)).transpose()
        })
    }

    pub(crate) fn for_watch(options: *const distkv_options) -> WatchOptions {
        get_or_default(options, |options| {
            let mut watch = options.watch.clone();
            watch.timeout = options.timeout;
            watch
        })
    }

    /// Scans share the timeout and read settings of calls.
    pub(crate) fn for_scan(options: *const distkv_options) -> ScanOptions {
        let CallOptions { timeout, consistency, prefer, .. } = distkv_options::for_call(options);
        let scan = get_or_default(options, |options| options.scan.clone());
        ScanOptions { timeout, consistency, prefer, ..scan }
    }

    /// The tuning settings to change.
    pub(crate) fn for_tuning(options: *const distkv_options) -> Retune {
        get_or_default(options, |options| options.tuning)
    }

    /// The scaling settings to change.
    pub(crate) fn for_rescale(options: *const distkv_options) -> Rescale {
        get_or_default(options, |options| options.rescale)
    }

    /// Whether a multi-key call is atomic only per partition.
    pub(crate) fn is_by_partition(options: *const distkv_options) -> bool {
        get_or_default(options, |options| options.by_partition)
    }
}

/// Reads from options that may be null.
pub(crate) fn get_or_default<T: Default>(
    options: *const distkv_options,
    get: impl FnOnce(&distkv_options) -> T,
) -> T {
    handles::with_optional(options, |options| options.map(get).unwrap_or_default())
}

pub(crate) fn out_of_range(setting: &'static str, value: impl Display) -> Error {
    Error::new(Kind::InvalidArgument, "setting out of range")
        .with("setting", setting)
        .with("value", value)
}

fn unsupported(option: &'static str) -> Error {
    Error::new(Kind::InvalidArgument, "this call does not support the option")
        .with("option", option)
}

/// New options, all at their defaults; never NULL. Free them with distkv_options_free. Thread-safe;
/// the options themselves may be changed by one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_new() -> *mut distkv_options {
    unwind::catch_or(std::ptr::null_mut(), || handles::into_raw(distkv_options::default()))
}

/// Frees options. NULL does nothing. No other thread may be using them.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_free(options: *mut distkv_options) {
    handles::free(options, drop);
}

/// Sets a node or client option by name, replacing any earlier value.
///
/// @param name  A key of the `distkv serve` config file, such as "memory_limit". For a
///              client: "secret", "secret_file", the "tls_" settings, "token", "cluster_name", or "timeout", which
///              applies to opening it and becomes the default for its operations.
/// @param value The value as text: "true" or "false", a number, seconds ("0.5"), a size ("512MiB"), addresses
///              separated by commas, a string or a path. It is copied. Ranges are validated on opening.
/// @return NULL, or DISTKV_INVALID_ARGUMENT for a malformed value or an unknown name; the message then lists
/// the known names. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set(
    options: *mut distkv_options,
    name: *const c_char,
    value: *const c_char,
) -> *mut distkv_error {
    set(options, |options| {
        let name = bytes::text(name, "name")?;
        match Setting::find(SettingScope::Both, &name)?.value_type() {
            SettingType::Path => options.settings.set(&name, bytes::path(value, "value")?),
            _ => options.settings.set(&name, bytes::text(value, "value")?),
        }
    })
}

/// Node: the address to listen on, "IP:PORT"; port 0 picks a free port. Default: "127.0.0.1:0". The string
/// is copied, and validated when the node is opened.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_listen(
    options: *mut distkv_options,
    listen: *const c_char,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("listen", bytes::text(listen, "listen")?))
}

/// Node: the address that other nodes and clients connect to, "HOST:PORT". Default: the listen address. The
/// string is copied, and validated when the node is opened.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_advertise(
    options: *mut distkv_options,
    advertise: *const c_char,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("advertise", bytes::text(advertise, "advertise")?))
}

/// Node: the directory for its identity, log and data. Default: none; data is kept in memory and lost when
/// the node stops, which a cluster member must confirm with the option "in_memory". The path is copied and need not be UTF-8.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_data_dir(
    options: *mut distkv_options,
    data_dir: *const c_char,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("data_dir", bytes::path(data_dir, "data_dir")?))
}

/// Node: adds the address, "HOST:PORT", of a member of the cluster to join. Default: none; a node without
/// data bootstraps a new cluster. The string is copied, and validated when the node is opened.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_add_join(
    options: *mut distkv_options,
    address: *const c_char,
) -> *mut distkv_error {
    set(options, |options| {
        options.settings.add_join(bytes::text(address, "address")?);
        Ok(())
    })
}

/// Node: its failure zone (rack, data centre). Two replicas of a partition share a zone only if no other
/// zone is available. Default: none. The string is copied.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_zone(
    options: *mut distkv_options,
    zone: *const c_char,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("zone", bytes::text(zone, "zone")?))
}

/// Node: its relative share of the data, 0.01 to 100. Default: 1.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_weight(
    options: *mut distkv_options,
    weight: f64,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("weight", weight))
}

/// Node: bytes of memory for caches and memtables, or for all data if there is no data directory. 16 MiB to
/// 1 TiB. Default: 512 MiB, at most a quarter of the cgroup's limit.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_memory_limit(
    options: *mut distkv_options,
    bytes: u64,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("memory_limit", bytes))
}

/// Node: bytes that the Raft logs of all its replicas may use. 64 MiB to 1 TiB. Default: 1 GiB.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_log_budget(
    options: *mut distkv_options,
    bytes: u64,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("log_budget", bytes))
}

/// Node: bytes reserved for recovery from a full disk, at most a sixteenth of the file system. 0, or 1 MiB
/// to 1 TiB. Default: 256 MiB.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_disk_reserve(
    options: *mut distkv_options,
    bytes: u64,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("disk_reserve", bytes))
}

/// Node: the rate limit for sending snapshots, in bytes per second. 1 MiB to just below 4 GiB. Default: 16
/// MiB.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_snapshot_rate(
    options: *mut distkv_options,
    bytes_per_second: u64,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("snapshot_rate", bytes_per_second))
}

/// Node: the rate limit for background disk writes, in bytes per second. 1 MiB to 16 GiB. Default: 256 MiB.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_compaction_rate(
    options: *mut distkv_options,
    bytes_per_second: u64,
) -> *mut distkv_error {
    set(options, |options| options.settings.set("compaction_rate", bytes_per_second))
}

/// Node: milliseconds between Raft heartbeats, 10 to a third of the election timeout; keep it above the
/// round trip between nodes. Default: a quarter of the election timeout. Checked when the node is opened.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_heartbeat_interval_ms(
    options: *mut distkv_options,
    interval_ms: u32,
) -> *mut distkv_error {
    set(options, |options| {
        options.settings.set("heartbeat_interval", Duration::from_millis(interval_ms.into()))
    })
}

/// Node: milliseconds that followers wait for a silent leader before they may elect another, 100 to
/// 10,000. Default: 1,000. Checked when the node is opened.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_election_timeout_ms(
    options: *mut distkv_options,
    timeout_ms: u32,
) -> *mut distkv_error {
    set(options, |options| {
        options.settings.set("election_timeout", Duration::from_millis(timeout_ms.into()))
    })
}

/// Tuning: the maximum number of concurrent replica moves to one node, 1 to 64. Default: unchanged (1 in a
/// new cluster).
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_moves_per_node(
    options: *mut distkv_options,
    moves: u32,
) -> *mut distkv_error {
    assign(options, |options| options.tuning.moves_per_node = Some(moves))
}

/// Tuning: each node's rate limit for sending replicas, in bytes per second, 1 MiB to just below 4 GiB. A
/// node's own snapshot rate applies if it is lower, or if this is 0. Default: unchanged (0 in a new
/// cluster).
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_move_rate(
    options: *mut distkv_options,
    bytes_per_second: u64,
) -> *mut distkv_error {
    assign(options, |options| options.tuning.move_rate = Some(bytes_per_second))
}

/// Tuning: pauses rebalancing. Moves in flight finish, and no new ones start. Default: unchanged (false in
/// a new cluster).
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_paused(
    options: *mut distkv_options,
    paused: bool,
) -> *mut distkv_error {
    assign(options, |options| options.tuning.paused = Some(paused))
}

/// Tuning: milliseconds after which an unreachable node is declared dead and its replicas are rebuilt on
/// other nodes, 1,000 to 86,400,000. Default: unchanged (300,000 in a new cluster).
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_dead_node_timeout_ms(
    options: *mut distkv_options,
    timeout_ms: u64,
) -> *mut distkv_error {
    assign(options, |options| options.tuning.dead_node_timeout_ms = Some(timeout_ms))
}

/// Tuning: if at least this fraction of the nodes is unreachable at once, none is declared dead. 0.001 to
/// 1.001, rounded to thousandths; 1.001 disables the check. Default: unchanged (0.5 in a new cluster).
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_max_dead_fraction(
    options: *mut distkv_options,
    fraction: f64,
) -> *mut distkv_error {
    set(options, |options| {
        let milli = (fraction * 1000.0).round();
        if !(0.0..=f64::from(u32::MAX)).contains(&milli) {
            return Err(out_of_range("max_dead_fraction", fraction));
        }
        options.tuning.max_dead_milli = Some(milli as u32);
        Ok(())
    })
}

/// The timeout, in milliseconds and at least 1, of the call that is given these options: opening a node
/// (default: 60,000), opening a client (default: 5,000) or a client operation. The timeout that a client
/// was opened with is the default for its operations.
///
/// @return NULL, or DISTKV_INVALID_ARGUMENT. Use the options from one thread at a time.
#[unsafe(no_mangle)]
pub extern "C" fn distkv_options_set_timeout_ms(
    options: *mut distkv_options,
    timeout_ms: u32,
) -> *mut distkv_error {
    set(options, |options| {
        if timeout_ms == 0 {
            return Err(out_of_range("timeout_ms", timeout_ms).with("least", 1));
        }
        let timeout = Duration::from_millis(timeout_ms.into());
        options.timeout = Some(timeout);
        options.settings.set("start_timeout", timeout)?;
        options.settings.set("timeout", timeout)
    })
}

pub(crate) fn set(
    options: *mut distkv_options,
    set: impl FnOnce(&mut distkv_options) -> Result<()>,
) -> *mut distkv_error {
    guard::call(|| handles::with_mut(options, "options", set))
}

/// Like [`set`], for a setter that accepts every value.
pub(crate) fn assign(
    options: *mut distkv_options,
    assign: impl FnOnce(&mut distkv_options),
) -> *mut distkv_error {
    set(options, |options| {
        assign(options);
        Ok(())
    })
}

#[cfg(test)]
#[path = "options_test.rs"]
mod tests;
