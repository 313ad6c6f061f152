//! Builds the children of a split on this node, from its replica of the parent.
//!
//! The children get their replica records in the batch that completes them. Until then they are only keys that the next
//! attempt, or a replica that starts empty, deletes first.

use std::sync::Arc;
use std::time::Duration;

use kvcore_raft::{GroupLock, offline};
use kvcore_rpc::message::SplitProgress;
use kvcore_runtime::blocking;
use kvcore_state::metadata::State;
use kvcore_state::partition::{Copied, Replica};
use kvcore_storage::engine::{Background, Batch, keys, range_deletes};
use kvcore_storage::wal::Tag;
use kvcore_types::rate_limit::transfer_time;
use kvcore_types::{Error, GroupId, Kind, PartitionId, ReplicaId, Result};

use crate::context::{ClusterView, Counters, Disk};
use crate::host::Host;

/// The pause between two steps of a copy that has caught up, and before a write that the engine has refused is repeated.
const STEP: Duration = Duration::from_millis(20);
/// A step copies what the move rate allows in 2 ms, so that it delays no request for long, but at least this many bytes.
const STEPS_PER_SECOND: u64 = 512;
const STEP_BYTES: usize = 32 * 1024;
/// The pause after a failure, and the failures after which the split should be cancelled.
const RETRY: Duration = Duration::from_millis(500);
const FAILURES: u32 = 3;
/// How long deleting an earlier copy waits for the engine.
const ERASE_TIMEOUT: Duration = Duration::from_secs(30);

/// The copy for one split.
struct Job<'a> {
    cluster: &'a ClusterView,
    host: &'a Host,
    disk: &'a Disk,
    /// The metadata at some time during the split.
    state: &'a State,
    parent: PartitionId,
    split: ReplicaId,
    children: [Tag; 2],
}

/// Returns when the children can be started.
pub(super) async fn run(
    cluster: &ClusterView,
    host: &Host,
    disk: &Disk,
    counters: &Counters,
    state: &State,
    parent: PartitionId,
    split: ReplicaId,
) {
    let children = state.table.layout.children(parent).map(|child| Tag {
        group: GroupId::Partition(child),
        replica: state.hosted(child, cluster.node).unwrap_or_default(),
    });
    let job = Job { cluster, host, disk, state, parent, split, children };
    let mut failures = 0;
    loop {
        match job.attempt().await {
            Ok(true) => break,
            Ok(false) => tokio::time::sleep(STEP).await,
            Err(error) => {
                failures += 1;
                let permanent = matches!(error.kind(), Kind::StorageFull | Kind::Corruption);
                if failures <= FAILURES {
                    tracing::warn!(partition = %parent, %error, "cannot copy the partition for its split");
                }
                if error.kind() == Kind::Corruption {
                    super::scrub::report(cluster, host, counters, parent, &error);
                }
                job.update_progress(|progress| {
                    progress.ready = false;
                    progress.failed = permanent || failures >= FAILURES;
                });
                tokio::time::sleep(RETRY).await;
            }
        }
    }
    job.update_progress(|progress| {
        progress.ready = true;
        progress.built = true;
        progress.failed = false;
    });
    host.wake_reconciler();
}

impl Job<'_> {
    fn update_progress(&self, change: impl FnOnce(&mut SplitProgress)) {
        let new = SplitProgress { split: self.split.0, ..SplitProgress::default() };
        change(self.host.splits.lock().entry(self.split).or_insert(new));
    }

    /// False if the parent does not run here now.
    async fn attempt(&self) -> Result<bool> {
        let storage = self.disk.storage.clone();
        let children = self.children;
        if storage.failure().is_some() {
            return Ok(false);
        }
        let [lower, upper] = children.map(|child| storage.staging().lock_group(child.group));
        let locks = [lower?, upper?];
        let logs = [storage.log(children[0])?, storage.log(children[1])?];
        // Never rebuild a child that has already run: that could roll back its state.
        let owned = move || {
            let [lower, upper] = children
                .map(|child| Ok::<_, Error>(storage.owner(child.group)? >= Some(child.replica)));
            Ok(lower? || upper?)
        };
        if logs.iter().any(|log| log.has_history()) || blocking(owned).await? {
            return Ok(true);
        }
        let Some(parent) = self.host.replica(self.parent) else { return Ok(false) };
        // These logs let the cleanup find and delete the copy if the split is cancelled.
        for (child, log) in children.iter().zip(&logs) {
            offline::create_log(*child, log.clone()).await?;
        }
        self.erase(locks.clone()).await?;
        self.copy(&parent, &locks).await?;
        self.flush().await?;
        for log in logs {
            offline::continue_log(log).await?;
        }
        Ok(true)
    }

    async fn erase(&self, locks: [GroupLock; 2]) -> Result<()> {
        let engine = self.disk.storage.engine();
        let ranges = self.children.map(|child| keys::stored(child.group)).concat();
        blocking(move || {
            let _locks = locks;
            let batch = range_deletes(engine.view()?.as_ref(), &ranges);
            engine.write_waiting(&batch, ERASE_TIMEOUT)
        })
        .await
    }

    async fn flush(&self) -> Result<()> {
        let engine = self.disk.storage.engine();
        blocking(move || engine.flush()).await
    }

    /// Copies until the parent is sealed and the children are complete.
    async fn copy(&self, parent: &Arc<Replica>, locks: &[GroupLock; 2]) -> Result<()> {
        let Job { cluster, host, disk, .. } = *self;
        let mut flushed = false;
        let mut background = Background::default();
        let mut copier = parent.copier(self.state.table.layout.clone());
        self.update_progress(|progress| progress.copied_bytes = 0);
        loop {
            if disk.is_full() && !parent.is_sealed() {
                return Err(Error::new(Kind::StorageFull, "the disk is full; free disk space"));
            }
            let sealed = parent.is_sealed();
            let limit = match sealed {
                true => usize::MAX,
                false => {
                    STEP_BYTES.max((disk.move_rate(&cluster.state()) / STEPS_PER_SECOND) as usize)
                }
            };
            let group = parent.group().clone();
            let locks = locks.clone();
            let step = blocking(move || {
                // A cancelled split must not erase the children while a file is still being ingested.
                let _locks = locks;
                let mut step = || {
                    let mut copied = group.read_state(|| copier.step(limit))?;
                    copier.load(&mut copied).map(|()| copied)
                };
                // After the seal, writes wait for the copy.
                let copied = if sealed { step() } else { background.run(step) };
                copied.map(|copied| (copied, copier, background))
            });
            let step = step.await?;
            let Copied { mut batch, bytes, paced_bytes, caught_up, complete, .. } = step.0;
            copier = step.1;
            background = step.2;
            // A replica is erased only after it has been stopped.
            if !host.replica(self.parent).is_some_and(|now| Arc::ptr_eq(&now, parent)) {
                return Err(Error::new(Kind::Unavailable, "the replica was stopped"));
            }
            if complete {
                self.add_replica_records(&mut batch)?;
                return self.write(&batch).await;
            }
            self.write(&batch).await?;
            drop(batch);
            if caught_up && !flushed && !parent.is_sealed() {
                // Writes wait for the flush after the seal, so little should be left for it.
                self.flush().await?;
                flushed = true;
                continue;
            }
            self.update_progress(|progress| {
                progress.copied_bytes += bytes as u64;
                progress.ready = caught_up;
            });
            let delay = transfer_time(paced_bytes as u64, disk.move_rate(&cluster.state()));
            drop(tokio::time::timeout(if caught_up { STEP } else { delay }, parent.sealed()).await);
        }
    }

    fn add_replica_records(&self, batch: &mut Batch) -> Result<()> {
        for (id, tag) in self.state.table.layout.children(self.parent).iter().zip(self.children) {
            let voters = self
                .state
                .target_replicas(*id)
                .into_iter()
                .map(|replica| (replica.id, replica.node));
            offline::create_state(tag, &Vec::from_iter(voters), batch)?;
        }
        Ok(())
    }

    async fn write(&self, batch: &Batch) -> Result<()> {
        loop {
            match self.disk.storage.engine().write(batch) {
                Err(error) if error.kind() == Kind::Overloaded => tokio::time::sleep(STEP).await,
                written => return written,
            }
        }
    }
}
