//! The public API, used by the CLI and all bindings. New Rust programs should use the `distkv` crate, which wraps it.
//!
//! A program starts a [`Node`], which holds replicas, votes and serves requests, or connects a thin
//! [`Client`], which holds only the routing table. Both offer the same operations. Each returns an
//! [`Op`], an operation in flight that can be waited for, polled, awaited, given a callback or
//! cancelled. The blocking and asynchronous calls of every language are built on it. Options are
//! plain structs; [`Settings`] fills them in by name.
//!
//! A node owns a runtime whose threads stop when it is closed. Thin clients share one runtime, which
//! stops with the last of them. Nothing outlives its handles, installs signal handlers or changes the
//! host's allocator. Every handle is cheap to clone and may be used from any thread.
//!
//! For example, `Client::put` (`kv/keys.rs`) returns its `Op` without waiting. On the runtime's threads, the client sends the
//! write to the leader of the key's partition, and retries until it has a reply or the timeout ends. The revision or the error
//! is then stored in the `Op` (`execution/op.rs`), which wakes its waiter and runs its callback. Dropping the `Op` does not
//! cancel the write.
//!
//! `node` and `client` are the handles, and `store` closes both. `shared`, `standby` and `participant` open one
//! directory from several processes. `connect` opens a thin client, and `reconnect` replaces one in a forked child.
//!
//! - `kv`, `coordination`, `admin` and `drain` add operations.
//! - `config` defines options.
//! - `execution` runs operations and delivers their results.
//! - `process` deals with the host process.

mod admin;
mod client;
mod config;
mod connect;
mod coordination;
mod drain;
mod execution;
mod kv;
mod node;
mod participant;
mod process;
mod reconnect;
mod shared;
mod standby;
mod store;

#[doc(hidden)]
pub use admin::backup::is_archived;
#[cfg(feature = "rocksdb")]
pub use admin::backup::salvage;
pub use admin::backup::{
    backup_origin, create_archive, read_backup, restore, verify_backup, verify_backup_at,
};
pub use client::{Changed, Client, Entry};
pub use config::client_options::ClientOptions;
#[doc(hidden)]
pub use config::input::parse_time;
pub use config::input::{check_directory, parse_duration, resolve_path};
pub use config::location::Location;
pub use config::options::{CallOptions, Prefer, ScanOptions};
pub use config::settings::{Setting, SettingScope, SettingType, SettingValue, Settings};
pub use config::write_options::{
    BatchOptions, CommitOptions, DeleteOptions, PutOptions, UpdateOptions,
};
pub use coordination::job::Job;
pub use coordination::lease::{Lease, LeaseOptions};
pub use coordination::lock::{Lock, LockOptions};
pub use coordination::watch::{Watch, WatchOptions};
pub use coordination::worker::Worker;
#[doc(hidden)]
pub use drain::{drain_directory, drain_for_stop, has_ephemeral_nodes};
pub use execution::op::{Op, may_wait};
#[doc(hidden)]
pub use execution::scoped::Scoped;
#[doc(hidden)]
pub use execution::starts::cancel_ephemeral_starts;
pub use kv::scan::{Pair, Scan};
pub use kv::transaction::Transaction;
pub use kv::update::{Step, Update};
pub use node::Node;
pub use process::fork::Process;
pub use process::logs::{LogLevel, LogRecord, Logs};
#[cfg(feature = "planted")]
pub use process::stack::CALLER_MAY_POLL;
#[doc(hidden)]
pub use store::Store;

pub use bytes::Bytes;
pub use kvcore_archive::backup::{
    BackupInfo, BackupOptions, BackupOrigin, Destination, OnProgress, Progress, RestoreOptions,
    Source,
};
pub use kvcore_archive::{CreatedArchive, Excerpt, SavedPair};
#[doc(hidden)]
pub use kvcore_client::Misuse;
pub use kvcore_client::{DeadJob, QueueInfo};
pub use kvcore_client::{Event, PrefixRestoreOptions, RestoredPrefix};
pub use kvcore_node::{
    BusyCaller, BusyKey, ClientConnection, ClientList, CompactionStatus, Coverage, Disconnected,
    HealthReport, LeaseInfo, LeaseList, LockInfo, LockList, PrefixUsage, QuotaList, RateQuota,
    RecoveryReport, SizeQuota, Top, Usage,
};
#[cfg(feature = "rocksdb")]
pub use kvcore_node::{
    DoubtfulTransaction, Inspection, LogFiles, Salvage, SalvageReport, SalvagedGroup, StateFiles,
    StoredReplica, Survival, inspect,
};
pub use kvcore_node::{
    MemberLevel, MemberStatus, MoveStatus, Newcomer, NodeLoad, PartitionStatus, Plan, PlannedLoad,
    PlannedMove, PlannedSplit, RingStatus, ScalingPlan, ScalingStatus, SplitStatus, Status,
    UpgradeStatus,
};
#[doc(hidden)]
pub use kvcore_runtime::os::{block_only_sigpipe, block_signals};
pub use kvcore_state::metadata::{AccessList, Grant, RoleInfo, UserInfo};
pub use kvcore_state::partition::Amount;
pub use kvcore_types::access::{
    ADMIN_ROLE, AccessChange, BACKUP_ROLE, NODE_USER, Permission, ROOT_USER, check_name,
};
#[doc(hidden)]
pub use kvcore_types::config::new_secret;
pub use kvcore_types::config::{
    ArchiveOptions, BackupSchedule, Founding, NodeConfig, Rescale, Retune, Scaling, ScrubConfig,
    StorageConfig, Timers, TlsConfig, Tuning,
};
pub use kvcore_types::consumer::{ClaimOptions, JobOutcome, WorkerOptions};
pub use kvcore_types::expiry::{Expiry, Fence, LeaseId, Ttl, TtlOptions, ttl_from_seconds};
pub use kvcore_types::key_groups::Colocation;
pub use kvcore_types::limits;
pub use kvcore_types::queue::{DEDUP_WINDOW, QueueStats};
pub use kvcore_types::transaction::Check;
pub use kvcore_types::{
    Change, ClusterId, Consistency, Error, KeyPart, Kind, Limits, NodeId, PartitionId, Reason,
    Result, Revision, key, key_parts,
};

/// The version of this library.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
