//! The parts of a running node. A function takes the parts that it uses, so its signature shows its dependencies.
//!
//! - [`ClusterView`]: the metadata, the other members and the links to them.
//! - [`Host`]: the local replicas.
//! - [`Disk`]: storage, free space and stalls.
//! - [`KvService`]: those three and the state of transactions and expiry, for code that runs key-value requests.
//! - [`Departed`]: the signal that stops the node.
//!
//! [`Core`] owns them all. No part refers back to it.
//!
//! `cluster_view`, `disk` and `departure` define those parts. The view includes `leader_backoff`, `round_trips` and
//! `process_state`, which in turn holds `archive_state`, `drain_state` and `halt`.

mod archive_state;
mod cluster_view;
mod departure;
mod disk;
mod drain_state;
mod halt;
mod leader_backoff;
mod process_state;
mod round_trips;
mod surplus;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kvcore_types::Environment;
use kvcore_types::config::NodeConfig;

pub(super) use self::archive_state::{ArchiveState, LoneStop};
pub(super) use self::cluster_view::{ClusterView, Reports};
pub(super) use self::departure::Departed;
pub use self::departure::Departure;
pub(super) use self::disk::Disk;
pub(super) use self::drain_state::{DrainState, Pace, Phase};
pub(super) use self::halt::Halt;
pub(super) use self::process_state::ProcessState;
pub(super) use self::round_trips::NEAR;
use super::cache_holders::Holders;
use super::compaction::Compaction;
use super::host::Host;
use super::open_snapshots::OpenSnapshots;
use super::outbox::Outbox;
use super::pinned_views::PinnedViews;
use super::poll_rate::PollRate;
use super::quotas::QuotaUsage;
use super::sampler::Sampler;

/// All parts of a node. Only start-up, request dispatch, the requests of operators and the metrics scrape use it.
pub(super) struct Core {
    pub(super) options: Arc<NodeConfig>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) host: Arc<Host>,
    pub(super) disk: Arc<Disk>,
    pub(super) service: KvService,
    pub(super) departed: Departed,
    pub(super) poll_rate: PollRate,
    pub(super) backups: PinnedViews,
    pub(super) snapshots: OpenSnapshots,
    pub(super) quotas: QuotaUsage,
    pub(super) sampler: Sampler,
    pub(super) compaction: Compaction,
    /// Held while an operator's query reads the engine, so that such queries occupy one thread.
    pub(super) inspecting: tokio::sync::Mutex<()>,
    pub(super) counters: Counters,
    pub(super) env: Environment,
}

/// The parts needed to run any key-value request. Transactions, leases and requests to split partitions issue further
/// requests, so they need all of it. Other code takes single parts.
pub(super) struct KvService {
    pub(super) options: Arc<NodeConfig>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) host: Arc<Host>,
    pub(super) disk: Arc<Disk>,
    pub(super) outbox: Outbox,
    pub(super) cache_holders: Holders,
    /// Leases that leaders here have ended because they were not renewed.
    pub(super) leases_expired: AtomicU64,
    pub(super) env: Environment,
}

/// Counters for the metrics and for `health`.
#[derive(Default)]
pub(super) struct Counters {
    /// How often a replica here has become a leader.
    pub(super) elections_won: AtomicU64,
    pub(super) scrub_bytes: AtomicU64,
    pub(super) scrub_passes: AtomicU64,
    pub(super) scrub_errors: AtomicU64,
}
