//! A running member of the cluster: it hosts replicas, serves requests, and takes its part in repairs and rebalancing.
//!
//! A cluster has no separate controller, and any node may stop at any time. So all decisions about members and placement are
//! committed to the metadata group, of which every node has a copy. The metadata leader decides what should change. On each node,
//! background tasks compare the metadata with what they find, take the next step, and wait for a change. A node needs no record of
//! what it was doing: after a crash or an election, the same comparison gives the step that is still missing.
//!
//! # Invariants
//!
//! - No task keeps a plan of its own. A restarted task, on this node or another, resumes from the current state.
//! - Requests from links, from the gRPC gateway and from clients in this process all pass `service/dispatch.rs`, which authorizes
//!   them first. The node that a user contacts decides, and the others trust what it forwards.
//! - The local copy of the metadata may be out of date. So a partition's voters change only after the metadata group has confirmed
//!   the change, and a request is forwarded at most twice, which ends a cycle between nodes that disagree about the leader.
//! - The log of a removed replica is deleted only after the metadata that records the removal is on disk. Otherwise the replica
//!   could restart without its vote, and vote twice in one term.
//!
//! # A put
//!
//! 1. `service/dispatch.rs` authorizes the request, applies the rate quotas, and reserves its size in the node's memory budget.
//! 2. `service/kv.rs` checks the limits, finds the key's partition, and asks `host.rs` for the local replica.
//! 3. If there is none or it does not lead, `service/forwarding.rs` selects another node, whose `service/kv.rs` repeats step 2.
//! 4. The leader checks that its disk has space (`storage/space.rs`), and gives the command to the replica. `kvcore_state`
//!    replicates and applies it.
//! 5. The reply carries the placement's epoch and, if the request was forwarded, the leader. Both update the client's routes.
//!
//! # A move of a replica
//!
//! 1. On the metadata leader, `rebalance/scheduler.rs` gives the metadata and the members' health to the `planner`, and commits the
//!    move that it returns.
//! 2. On the target node, `replicas/reconciler.rs` sees the move and starts an empty replica.
//! 3. On the partition's leader, `rebalance/executor.rs` adds that replica as a learner and waits until it has caught up. It then
//!    changes the voters, and commits the end of the move.
//! 4. On the old node, the reconciler stops the replica that is no longer placed there, and deletes its data.
//!
//! # Modules
//!
//! Each module imports only from earlier lines of this list, which `tests/tidy/src/layers.rs` enforces.
//!
//! - `storage` has the data directory, the log and the engine. `shared_cache` creates the read cache, and `cache_holders` has
//!   its leases. `lease_marker` records that other nodes' caches may hold leases, and
//!   `local_read_metrics` counts local reads. `saved_changes` keeps the keys that the archive lacks across a restart, and
//!   `copy_progress` describes the progress of a copy.
//! - `host` owns the partition replicas on this node.
//! - `outbox` queues the steps of transactions, and `pinned_views` holds the views of backups and of `open_snapshots`. `quotas` and `poll_rate` limit
//!   callers, `sampler` samples their operations, and `compaction` compacts on request. `offline` restores and salvages data
//!   directories that no node is using.
//! - `context` has the parts of a running node that services and tasks share.
//! - `health` detects failures and starts elections.
//! - `planner` is the membership policy, as pure functions.
//! - `replicas` maintains the local replicas, and `rebalance` carries out the planner's decisions.
//! - `admin` builds status reports and serves administrative requests.
//! - `metrics` exports to Prometheus.
//! - `service` dispatches requests, and has the gRPC gateway.
//! - `lifecycle` starts the node and its tasks, joins or creates a cluster, and stops the node.

mod admin;
mod cache_holders;
mod compaction;
mod context;
mod copy_progress;
mod health;
mod host;
mod lease_marker;
mod lifecycle;
mod local_read_metrics;
mod metrics;
mod offline;
mod open_snapshots;
mod outbox;
mod pinned_views;
mod planner;
mod poll_rate;
mod quotas;
mod rebalance;
mod replicas;
mod sampler;
mod saved_changes;
mod service;
mod shared_cache;
mod storage;

pub use admin::checks::HealthReport;
pub use admin::ring_status::{
    MoveStatus, Newcomer, NodeLoad, Plan, PlannedLoad, PlannedMove, RingStatus, parse,
};
pub use admin::scaling::{PartitionStatus, PlannedSplit, ScalingPlan, ScalingStatus, SplitStatus};
pub use admin::status::{MemberStatus, Report, Status};
pub use admin::upgrade::{MemberLevel, UpgradeStatus};
pub use compaction::CompactionStatus;
pub use context::Departure;
pub use lifecycle::drain::Drain;
pub use lifecycle::supervisor::{Current, Supervisor};
pub use lifecycle::waiting::Waiting;
pub use offline::restore::restore;
#[cfg(feature = "rocksdb")]
pub use offline::salvage::{DoubtfulTransaction, Salvage, SalvageReport, SalvagedGroup, Survival};
pub use service::operator::clients::{ClientConnection, ClientList, Disconnected};
pub use service::operator::gather::Coverage;
pub use service::operator::leases::{LeaseInfo, LeaseList};
pub use service::operator::locks::{LockInfo, LockList};
pub use service::operator::quotas::{QuotaList, RateQuota, SizeQuota};
pub use service::operator::recover::RecoveryReport;
pub use service::operator::top::{BusyCaller, BusyKey, Top};
pub use service::operator::usage::{PrefixUsage, Usage};
pub use storage::directory::since_recovering;
pub use storage::drain_file::{DrainFile, DrainReport, DrainStatus};
pub use storage::has_single_file_state;
#[cfg(feature = "rocksdb")]
pub use storage::inspect::{Inspection, LogFiles, StateFiles, StoredReplica, inspect};
pub use storage::layout::has_data;
pub use storage::network::with_recorded_settings;
pub use storage::owner::prepare_owner;
pub use storage::shared_users::{HostOutcome, SharedUsers};
pub use storage::sharing::{SharedFile, SharedHost};
