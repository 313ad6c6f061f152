//! This node's replica of the metadata group.

use std::sync::Arc;

use kvcore_raft::{Group, GroupOptions, LogStore, Reply, Staging};
use kvcore_rpc::Pool;
use kvcore_storage::engine::Engine;
use kvcore_storage::wal::Tag;
use kvcore_types::config::Timers;
use kvcore_types::{Error, GroupId, NodeId, ReplicaId, Result};
use parking_lot::RwLock;

use super::apply::MetadataMachine;
use super::change::{Change, Decision};
use super::state::{FIRST_REPLICA, State};
use super::watch::{Publisher, Watch};

/// Options for [`Metadata::start`].
#[derive(Clone)]
pub struct MetadataOptions {
    /// This node's replica of the metadata group.
    pub replica: ReplicaId,
    /// Its log.
    pub log: LogStore,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
    /// Connections to the other nodes.
    pub pool: Pool,
    /// The snapshot staging area.
    pub staging: Staging,
    /// Heartbeats and elections.
    pub timers: Timers,
}

/// This node's replica of the metadata group. Cheap to clone, usable from any task.
#[derive(Clone)]
pub struct Metadata {
    group: Arc<RwLock<Group>>,
    publisher: Publisher,
    watch: Watch,
    options: MetadataOptions,
}

impl Metadata {
    /// The fixed replica id of the cluster's first member.
    pub const FOUNDER: ReplicaId = FIRST_REPLICA;

    /// Starts the replica from its log and stored state.
    ///
    /// # Errors
    /// As [`Group::start`].
    pub async fn start(options: MetadataOptions) -> Result<Metadata> {
        let (publisher, watch) = Publisher::new();
        let group = Self::run(options.clone(), publisher.clone()).await?;
        Ok(Metadata { group: Arc::new(RwLock::new(group)), publisher, watch, options })
    }

    async fn run(options: MetadataOptions, publisher: Publisher) -> Result<Group> {
        let apply = MetadataMachine::new(options.engine.clone(), publisher);
        Group::start(GroupOptions {
            tag: Tag { group: GroupId::Metadata, replica: options.replica },
            log: options.log,
            engine: options.engine,
            apply: Box::new(apply),
            pool: options.pool,
            staging: options.staging,
            timers: options.timers,
        })
        .await
    }

    /// Restarts the replica on `log` if it had a read error or has stopped, for example after a disk failure
    /// or to reopen its storage.
    ///
    /// # Errors
    /// `Corruption` if its storage is corrupt: it has lost durable Raft state and must not vote again.
    /// Otherwise as [`start`](Metadata::start), and the call can be retried.
    pub async fn restart(&self, log: LogStore) -> Result<()> {
        let stopped = self.group();
        if let Some(corruption) = stopped.corruption() {
            stopped.stop().await;
            return Err(corruption);
        }
        if stopped.health().running && stopped.unreadable().is_none() {
            return Ok(());
        }
        stopped.stop().await;
        let options = MetadataOptions { log, ..self.options.clone() };
        let group = Self::run(options, self.publisher.clone()).await?;
        *self.group.write() = group;
        Ok(())
    }

    /// Bootstraps the group with this node as its only member, unless the group exists.
    ///
    /// # Errors
    /// As [`Group::bootstrap`].
    pub async fn bootstrap(&self, node: NodeId) -> Result<()> {
        self.group().bootstrap(node).await
    }

    /// The group.
    pub fn group(&self) -> Group {
        self.group.read().clone()
    }

    /// The latest locally applied state. It may be stale.
    pub fn state(&self) -> Arc<State> {
        self.watch.borrow().clone()
    }

    /// Subscribes to state changes.
    pub fn watch(&self) -> Watch {
        self.watch.clone()
    }

    /// Proposes a change and returns its result.
    ///
    /// # Errors
    /// `Unavailable` if this replica is not the leader; the change's refusal; `Timeout`, `Internal`.
    pub async fn decide(&self, change: &Change) -> Result<Decision> {
        decision_of(self.group().propose(change.encode()?).await?)
    }

    /// As [`decide`](Metadata::decide), for a change that this replica has planned as the leader of `term`.
    ///
    /// # Errors
    /// As `decide`; `Unavailable` also if it leads in another term.
    pub async fn decide_in_term(&self, change: &Change, term: u64) -> Result<Decision> {
        decision_of(self.group().propose_in_term(change.encode()?, term).await?)
    }

    /// Stops the replica.
    pub async fn stop(&self) {
        self.group().stop().await;
    }
}

fn decision_of(reply: Reply) -> Result<Decision> {
    match reply {
        Reply::Bytes(bytes) => Decision::decode(&bytes)?.into_result(),
        _ => Err(Error::internal("unexpected reply type for a metadata change")),
    }
}
