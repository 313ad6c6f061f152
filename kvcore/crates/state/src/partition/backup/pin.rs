//! Takes a replica's view for a backup, and confirms it.
//!
//! If every partition is pinned first and confirmed afterwards, the views are the state of the cluster at the instant
//! between the two steps. The pause only makes the confirmation likely to succeed, so it may end at any time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_raft::offline;
use kvcore_storage::engine::View;
use kvcore_types::{Bug, Consistency, Error, Kind, Result, injected};
use tokio::time::Instant;

use super::export::{Export, Summary, restoring};
use crate::partition::propose::Paused;
use crate::partition::replica::Replica;

const EXPIRY_TIMEOUT: Duration = Duration::from_millis(500);

/// A view that has yet to be confirmed. Dropping it resumes proposals.
pub struct Pinned {
    replica: Arc<Replica>,
    export: Export,
    paused: Option<Paused>,
}

impl Replica {
    /// Pauses proposals, at most until the deadline, and takes a view.
    ///
    /// # Errors
    /// `Unavailable` if the entries in flight take longer.
    pub async fn pin(self: Arc<Self>, until: Instant) -> Result<Pinned> {
        if self.has_unlogged_downtime() {
            self.tick().await?;
        }
        let paused = self.proposer.pause(until).await.ok_or_else(|| {
            Error::new(Kind::Unavailable, "writes in flight did not finish in time")
                .with("partition", self.partition())
        })?;
        let export = self.export(self.engine_view()?);
        Ok(Pinned {
            replica: self,
            export,
            paused: (!injected(Bug::UnconfirmedCut)).then_some(paused),
        })
    }

    /// Takes a view as a linearizable read does. That is a cut if the cluster has no other partition.
    ///
    /// # Errors
    /// As [`read`](Replica::read); `Unavailable` during a restore.
    pub async fn view_alone(&self) -> Result<Export> {
        let (view, _) = self
            .read_consistent(Consistency::Linearizable.into(), &[], || self.engine.view())
            .await?;
        self.check_restored().map(|()| self.export(view))
    }

    fn export(&self, view: Arc<dyn View>) -> Export {
        let mut export = Export::new(self.partition(), view, self.sweeper.elapsed_time());
        export.replica = Some(self.id());
        export.tracked = self.changes.clone();
        export
    }

    /// Deletes the keys whose TTL has passed, as the leader. Like any read, a snapshot sees those that cannot be deleted in time.
    pub async fn expire_before_snapshot(&self) {
        if self.due_until(Consistency::Linearizable).is_some() {
            drop(tokio::time::timeout(EXPIRY_TIMEOUT, self.expire_keys()).await);
        }
    }

    /// Checks that the partition is open to clients.
    ///
    /// # Errors
    /// `Unavailable` during a restore.
    pub fn check_restored(&self) -> Result<()> {
        if self.restoring.load(Ordering::Acquire) { Err(restoring()) } else { Ok(()) }
    }

    /// Whether a restore has closed a prefix to other writers.
    pub fn is_frozen(&self) -> bool {
        self.is_frozen.load(Ordering::Acquire)
    }
}

impl Pinned {
    /// Resumes proposals, and checks that the view still had every committed entry when this was called.
    ///
    /// # Errors
    /// `Unavailable` if it did not, or if that is unknown; `Corruption`.
    pub async fn confirm(self) -> Result<(Export, Summary)> {
        let Pinned { replica, export, paused } = self;
        let committed = replica.barrier.wait().await?;
        drop(paused);
        let group = replica.group_id();
        let read = replica.readers.read(move || {
            let applied = offline::applied(export.view.as_ref(), group)?;
            if applied.is_none_or(|at| at.index < committed) && !injected(Bug::UnconfirmedCut) {
                return Err(Error::new(
                    Kind::Unavailable,
                    "the partition has changed since its view was taken",
                )
                .with("group", group));
            }
            export.summary().map(|summary| (export, summary))
        });
        replica.check_read(read.await)
    }
}
