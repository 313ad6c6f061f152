//! Assembles the parts of a node on its open storage.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::bootstrap::Joiner;
use crate::metadata::{Metadata, MetadataOptions};
use crate::node::context::{ClusterView, Core, Disk, KvService, ProcessState};
use crate::node::host::Host;
use crate::node::storage::corruption::CorruptReplicas;
use crate::node::storage::identity::ClusterMembership;
use crate::node::storage::{Storage, space};
use crate::types::{GroupId, Result};
use crate::wal::Tag;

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
        let host = Host::new(
            node,
            self.config,
            self.pool.clone(),
            storage.clone(),
            self.env.clone(),
            corruption,
            metadata.clone(),
        )?;
        let cluster = Arc::new(ClusterView {
            id: membership.cluster,
            node,
            address: self.address.to_owned(),
            timers: self.config.timers.clone(),
            pool: self.pool.clone(),
            metadata,
            confirmer: host.confirmer.clone(),
            process: ProcessState::new(self.config, !resumed),
            peer_health: Mutex::default(),
            clock_skew: Mutex::default(),
            leader_backoff: Mutex::default(),
            round_trips: Mutex::default(),
            policy_confirmed: Mutex::default(),
        });
        let (stalled, corrupt_metadata) = (AtomicBool::new(false), AtomicBool::new(false));
        let disk = Arc::new(Disk { storage, space, stalled, corrupt_metadata });
        let (options, host) = (Arc::new(self.config.clone()), Arc::new(host));
        let core = Arc::new(Core {
            service: KvService {
                options: options.clone(),
                cluster: cluster.clone(),
                host: host.clone(),
                disk: disk.clone(),
                outbox: Default::default(),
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
