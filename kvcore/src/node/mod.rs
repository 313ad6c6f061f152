//! Layer 5: a running member of the cluster.
//!
//! [`Node::start`] opens the data directory, resumes, joins or bootstraps a cluster, and runs
//! background tasks until the node is stopped. Each module imports only from earlier lines of this
//! list:
//!
//! - `storage`: the data directory, log and storage engine; `lease_marker`: the file that says that caches may hold leases.
//! - `host`: the partition replicas on this node.
//! - `outbox`: queued steps of transactions; `poll_rate`: the rate limit on polls for changes.
//! - `pinned_views`: the views of backups in progress; `offline`: restore and salvage, without a running node.
//! - `quotas`: their enforcement; `sampler`: samples of operations; `compaction`: compaction on request.
//! - `context`: the parts of a running node that services and tasks share.
//! - `health`: failure detection and failover.
//! - `planner`: the membership policy, as pure functions.
//! - `replicas`: reconciliation, log compaction and quiescence; `rebalance`: replica moves.
//! - `admin`: status reports and administrative requests.
//! - `service`: request dispatch and the gRPC gateway.
//! - `lifecycle`: start-up, bootstrap, readiness and shutdown.
//!
//! Each task reads the latest cluster metadata, takes the next step and waits for a change. None
//! keeps a plan of its own, so a restarted task, on this node or another, resumes from the current
//! state.

mod admin;
mod compaction;
mod context;
mod health;
mod host;
mod lease_marker;
mod lifecycle;
mod local_read_metrics;
mod metrics;
mod offline;
mod outbox;
mod pinned_views;
mod planner;
mod poll_rate;
mod quotas;
mod rebalance;
mod replicas;
mod sampler;
mod service;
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
pub(crate) use lifecycle::drain::Drain;
pub use lifecycle::running::Node;
pub(crate) use lifecycle::supervisor::{Current, Supervisor};
pub(crate) use lifecycle::waiting::Waiting;
pub use offline::restore::restore;
#[cfg(feature = "rocksdb")]
pub use offline::salvage::{DoubtfulTransaction, Salvage, SalvageReport, SalvagedGroup, Survival};
pub use service::operator::clients::{ClientConnection, ClientList, Disconnected};
pub use service::operator::gather::Coverage;
pub use service::operator::leases::{LeaseInfo, LeaseList};
pub use service::operator::locks::{LockInfo, LockList};
pub use service::operator::quotas::{QuotaList, RateQuota, SizeQuota};
pub use service::operator::top::{BusyCaller, BusyKey, Top};
pub use service::operator::usage::{PrefixUsage, Usage};
pub(crate) use storage::directory::since_recovering;
pub(crate) use storage::drain_file::{DrainFile, DrainReport, DrainStatus};
pub(crate) use storage::has_single_file_state;
#[cfg(feature = "rocksdb")]
pub use storage::inspect::{Inspection, LogFiles, StateFiles, StoredReplica, inspect};
pub(crate) use storage::network::with_recorded_settings;
pub(crate) use storage::owner::prepare_owner;
pub(crate) use storage::shared_users::{HostOutcome, SharedUsers};
pub(crate) use storage::sharing::{SharedFile, SharedHost};
