//! Assembles the parts of a node on its open storage.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvcore_runtime::blocking_in_place;
use kvcore_state::metadata::{Metadata, MetadataOptions};
use kvcore_storage::wal::Tag;
use kvcore_types::{GroupId, Result};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::joiner::Joiner;
use crate::context::{ClusterView, Core, Disk, Halt, KvService, ProcessState};
use crate::host::Host;
use crate::saved_changes;
use crate::storage::corruption::CorruptReplicas;
use crate::storage::identity::ClusterMembership;
use crate::storage::{Storage, space};

impl Joiner<'_> {
    async fn metadata(
        &self,
        membership: &ClusterMembership,
        storage: &Storage,
    ) -> Result<Metadata> {
        let tag = Tag { group: GroupId::Metadata, replica: membership.metadata };
        Metadata::start(MetadataOptions {
            replica: membership.metadata,
            log: storage.log(tag)?,
            engine: storage.engine(),
            pool: self.pool.clone(),
            staging: storage.staging(),
            timers: self.config.timers.clone(),
        })
        .await
    }

    /// Starts the metadata replica.
    pub(super) async fn build_core(
        &self,
        membership: &ClusterMembership,
        storage: Arc<Storage>,
        resumed: bool,
    ) -> Result<(Arc<Core>, space::SpaceMonitor)> {
        let node = self.node;
        let corruption = Arc::new(CorruptReplicas::load(storage.directory())?);
        let is_marked = |dir| blocking_in_place(|| Halt::is_marked(dir, node));
        let is_halted = storage.directory().map_or(Ok(false), is_marked)?;
        // On a full disk, this releases the reserve before anything needs the space.
        let (monitor, space) = space::SpaceMonitor::new(&storage)?;
        let metadata = match self.metadata(membership, &storage).await {
            // Storage failed right after opening, for example because compaction hit a corrupt file.
            Err(error) if storage.failure().is_some() => {
                tracing::error!(%error, "disk failure; reopening storage");
                storage.recover(&corruption).await?;
                self.metadata(membership, &storage).await?
            }
            started => started?,
        };
        let mut process = ProcessState::new(self.config, !resumed);
        if is_halted {
            // The replica has loaded the metadata. No request has reached it, because the node does not serve yet.
            metadata.stop().await;
            process.halt.begin().await;
            tracing::warn!(
                "`distkv recover` was interrupted, so this node does not serve; run it again"
            );
        }
        let host = Host::new(
            node,
            self.config,
            self.pool.clone(),
            storage.clone(),
            self.env.clone(),
            corruption,
            metadata.clone(),
        )?;
        if let Some(archive) = &mut process.archive {
            archive.signal = host.signal.clone();
            let load = |dir| blocking_in_place(|| saved_changes::load(dir, membership.cluster));
            *host.saved_changes.lock() = storage.directory().map(load).unwrap_or_default();
        }
        let cluster = Arc::new(ClusterView {
            id: membership.cluster,
            node,
            address: self.address.to_owned(),
            timers: self.config.timers.clone(),
            pool: self.pool.clone(),
            metadata,
            confirmer: host.confirmer.clone(),
            process,
            peer_health: Mutex::default(),
            clock_skew: Mutex::default(),
            leader_backoff: Mutex::default(),
            round_trips: Mutex::default(),
            policy_confirmed: Mutex::default(),
        });
        let stalled = AtomicBool::new(false);
        let corrupt_metadata = AtomicBool::new(false);
        let disk = Arc::new(Disk { storage, space, stalled, corrupt_metadata });
        let options = Arc::new(self.config.clone());
        let host = Arc::new(host);
        let core = Arc::new(Core {
            service: KvService {
                options: options.clone(),
                cluster: cluster.clone(),
                host: host.clone(),
                disk: disk.clone(),
                outbox: Default::default(),
                cache_holders: Default::default(),
                leases_expired: Default::default(),
                env: self.env.clone(),
            },
            options,
            cluster,
            host,
            disk,
            departed: watch::Sender::new(None),
            poll_rate: Default::default(),
            backups: Default::default(),
            snapshots: Default::default(),
            quotas: Default::default(),
            sampler: Default::default(),
            compaction: Default::default(),
            inspecting: Default::default(),
            counters: Default::default(),
            env: self.env.clone(),
        });
        Ok((core, monitor))
    }
}
