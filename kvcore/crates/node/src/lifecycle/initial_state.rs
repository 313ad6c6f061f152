//! Gives the storage of a node that creates a cluster its first state: the data of the archive. Without such data,
//! it refuses to create a cluster beside the backups of an earlier one.
//!
//! The directory is marked as obsolete meanwhile, so the next start discards what an interrupted one has written.

use std::sync::Arc;
use std::time::Duration;

use kvcore_archive::backup::{Progress, Reader, predecessor};
use kvcore_raft::offline;
use kvcore_runtime::blocking;
use kvcore_runtime::os::Owner;
use kvcore_state::partition::Importer;
use kvcore_storage::engine::{Batch, Engine};
use kvcore_storage::wal::Tag;
use kvcore_types::config::NodeConfig;
use kvcore_types::key_groups::Rules;
use kvcore_types::{Error, GroupId, Kind, NodeId, Result, Revision};

use super::archive::Recovered;
use super::waiting::Waiting;
use crate::offline::restore::{Plan, first_replicas};
use crate::storage::identity::ClusterMembership;
use crate::storage::{Storage, directory};

/// How long a start waits for the backup directory.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The founder of a cluster, with empty storage.
pub(super) struct Founder<'a> {
    pub(super) node: NodeId,
    pub(super) storage: &'a Storage,
    pub(super) options: &'a NodeConfig,
    pub(super) waiting: &'a Waiting,
}

impl Founder<'_> {
    /// Updates the settings in `membership`. Once that is saved, the caller must clear the directory's mark.
    pub(super) async fn prepare(
        &self,
        membership: &mut ClusterMembership,
        recovered: Option<Recovered>,
    ) -> Result<()> {
        let Some(mut recovered) = recovered else { return check_no_backups(self.options).await };
        let mut keys = 0;
        if let Some((plan, reader)) = recovered.data.get_mut().take() {
            membership.bootstrap = Some(plan.config.clone());
            let (header, downtime_ms) = plan.first_state(reader.header(), membership.cluster);
            keys = tokio::select! {
                keys = Box::pin(self.import(plan, reader)) => keys?,
                error = Box::pin(recovered.epoch.keep_alive()) => return Err(error.into_kind(Kind::Unavailable)),
            };
            let dir = self.storage.directory();
            Box::pin(recovered.inherit(header, downtime_ms, membership.cluster, dir)).await;
        } else {
            check_no_backups(self.options).await?;
            if let Some((revision, config)) =
                recovered.first_revision.zip(membership.bootstrap.as_ref())
            {
                self.create_empty(config.partitions, revision).await?;
            }
        }
        recovered.announce(keys).await;
        Ok(())
    }

    async fn import(&self, plan: Plan, reader: Reader) -> Result<u64> {
        let alive = Arc::new(());
        let weak = Arc::downgrade(&alive);
        let tags = Vec::from_iter(first_replicas(plan.config.partitions));
        let report = self.waiting.for_copy("the archive's data to be restored");
        let proceed = move |progress: Progress| {
            report(progress.done, progress.total);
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

    /// Creates partitions without keys, whose revisions begin above `revision`.
    async fn create_empty(&self, partitions: u16, revision: Revision) -> Result<()> {
        let tags = first_replicas(partitions).filter(|tag| tag.group != GroupId::Metadata);
        let fill = move |engine, batch: &mut Batch| {
            Importer::new(engine, partitions, revision, Rules::default())?.keep_unwritten(batch)
        };
        self.create(tags.collect(), fill).await
    }

    /// Creates single-replica groups, whose data `fill` writes on a thread that may block.
    async fn create<T: Send + 'static>(
        &self,
        tags: Vec<Tag>,
        fill: impl FnOnce(Arc<dyn Engine>, &mut Batch) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let engine = self.storage.engine();
        let node = self.node;
        let groups = tags.clone();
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

/// Fails unless `backup_dir` is known to have no backup with keys. An empty cluster would take the place of that data.
pub(super) async fn check_no_backups(options: &NodeConfig) -> Result<()> {
    let Some(dir) = &options.backup.dir else { return Ok(()) };
    let mut path = dir.clone();
    let search = blocking(move || Owner::of(&mut path)?.run(|| predecessor::find(&path)));
    let found = tokio::time::timeout(SEARCH_TIMEOUT, search)
        .await
        .unwrap_or_else(|_| Err(Error::new(Kind::Unavailable, "the directory does not answer")));
    match found {
        Ok(None) => Ok(()),
        Ok(Some(backup)) => {
            let message = "a new cluster would start empty beside the backups of an earlier one; restore one into an empty directory with `distkv restore BACKUP --data-dir DIR`, \
                           or to start empty, move them away or choose another backup_dir";
            // The search may have reached the directory by another path.
            let backup = dir.join(backup.file_name().unwrap_or_default());
            Err(Error::invalid_argument(message).with("backup", backup.display()))
        }
        Err(cause) => {
            let message = "a new cluster cannot tell whether backup_dir has the data of an earlier one; make it readable, \
                           move a damaged backup away, or choose another backup_dir";
            Err(Error::new(Kind::Unavailable, message)
                .with("backup_dir", dir.display())
                .because(cause))
        }
    }
}
