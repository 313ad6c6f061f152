//! Gives the storage of a node that creates a cluster its first state: the data of the archive, or else revisions above those
//! of an earlier cluster's backups.
//!
//! The directory is marked as obsolete meanwhile, so the next start discards what an interrupted one has written.

use std::sync::Arc;
use std::time::Duration;

use super::archive::Recovered;
use super::waiting::warn_of_risk;
use crate::backup::{Reader, predecessor};
use crate::engine::{Batch, Engine};
use crate::metadata::State;
use crate::node::offline::restore::{Plan, first_replicas};
use crate::node::storage::identity::ClusterMembership;
use crate::node::storage::{Storage, directory};
use crate::partition::Importer;
use crate::raft::{blocking, offline};
use crate::types::config::NodeOptions;
use crate::types::os::Owner;
use crate::types::{Environment, Error, GroupId, Kind, NodeId, PartitionId, Result, level};
use crate::wal::Tag;

/// How long a start waits for the backup directory.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The founder of a cluster, with empty storage.
pub(super) struct Founder<'a> {
    pub(super) node: NodeId,
    pub(super) storage: &'a Storage,
    pub(super) options: &'a NodeOptions,
    pub(super) env: &'a Environment,
}

impl Founder<'_> {
    /// Updates the settings in `membership`. Once that is saved, the caller must clear the directory's mark.
    pub(super) async fn prepare(
        &self,
        membership: &mut ClusterMembership,
        recovered: Option<Recovered>,
    ) -> Result<()> {
        let Some(mut recovered) = recovered else { return self.follow_backups(membership).await };
        let mut keys = 0;
        if let Some((plan, reader)) = recovered.data.get_mut().take() {
            (membership.bootstrap, membership.level) = (Some(plan.config.clone()), plan.level);
            keys = tokio::select! {
                keys = Box::pin(self.import(plan, reader)) => keys?,
                error = Box::pin(recovered.epoch.keep_alive()) => return Err(error.into_kind(Kind::Unavailable)),
            };
        } else {
            self.follow_backups(membership).await?;
        }
        recovered.announce(keys).await;
        Ok(())
    }

    async fn import(&self, plan: Plan, reader: Reader) -> Result<u64> {
        let alive = Arc::new(());
        let (weak, tags) =
            (Arc::downgrade(&alive), Vec::from_iter(first_replicas(plan.config.partitions)));
        let proceed = move |_| {
            weak.upgrade()
                .map(drop)
                .ok_or_else(|| Error::new(Kind::Cancelled, "the start was cancelled"))
        };
        let imported = self.create(tags, move |engine, batch| {
            Ok(plan.import(engine, reader, batch, &proceed)?.keys)
        });
        imported.await.map_err(|error| {
            Error::new(error.kind(), "cannot restore the archive's data on this node")
                .because(error)
        })
    }

    /// Starts the revisions above those of the backups in `backup_dir`, and leaves a marker for the warning about them.
    async fn follow_backups(&self, membership: &ClusterMembership) -> Result<()> {
        let (Some(mut dir), Some(config)) =
            (self.options.backup.dir.clone(), &membership.bootstrap)
        else {
            return Ok(());
        };
        let (cluster, now_ms, raises) = (
            membership.cluster,
            self.env.clock.wall_ms(),
            membership.level >= level::REVISION_FLOOR,
        );
        let search = blocking(move || {
            Owner::of(&mut dir)?.run(|| {
                let Some((backup, header)) = predecessor::find(&dir) else { return Ok(None) };
                let floor = if raises { header.restored_revision(0, now_ms)? } else { 0 };
                let unmarked = predecessor::mark(&dir, cluster, &backup, floor).err().map(|_| {
                    predecessor::warning(
                        &dir,
                        &backup.file_name().unwrap_or_default().to_string_lossy(),
                        cluster,
                    )
                });
                Ok(Some((floor, unmarked)))
            })
        });
        let (floor, warning) = match tokio::time::timeout(SEARCH_TIMEOUT, search).await {
            Ok(found) => found.ok().flatten().unwrap_or_default(),
            Err(_) => (0, Some("backup_dir does not answer, so the new cluster starts without knowing of earlier backups".into())),
        };
        if let Some(warning) = warning {
            warn_of_risk(warning).await;
        }
        if floor == 0 {
            return Ok(());
        }
        let partitions = config.partitions;
        let tag = |id| Tag { group: GroupId::Partition(id), replica: State::bootstrap_replica(id) };
        let tags = (0..partitions).map(PartitionId).map(tag).collect();
        self.create(tags, move |engine, batch| {
            Importer::new(engine, partitions, floor, Default::default())?.keep_unwritten(batch)
        })
        .await
    }

    /// Creates single-replica groups, whose data `fill` writes on a thread that may block.
    async fn create<T: Send + 'static>(
        &self,
        tags: Vec<Tag>,
        fill: impl FnOnce(Arc<dyn Engine>, &mut Batch) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (engine, node, groups) = (self.storage.engine(), self.node, tags.clone());
        let dir = self.storage.directory().map(ToOwned::to_owned);
        let filled = blocking(move || {
            dir.as_deref().map_or(Ok(()), directory::mark_obsolete)?;
            let mut batch = Batch::new();
            let filled = fill(engine.clone(), &mut batch)?;
            groups.iter().try_for_each(|tag| {
                offline::create_state(*tag, &[(tag.replica, node)], &mut batch)
            })?;
            engine.write_waiting(&batch, Importer::STALL)?;
            engine.flush().map(|()| filled)
        });
        let filled = filled.await?;
        let create_log = async |tag: Tag| {
            offline::create_log(tag, self.storage.log(tag)?).await?;
            offline::continue_log(self.storage.log(tag)?).await
        };
        futures::future::try_join_all(Vec::from_iter(tags.into_iter().map(create_log)))
            .await
            .map(|_| filled)
    }
}
