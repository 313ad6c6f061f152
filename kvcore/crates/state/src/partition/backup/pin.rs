//! Takes a replica's view for a backup, and confirms it.
//!
//! If every partition is pinned first and confirmed afterwards, the views are the state of the cluster at the instant
//! between the two steps. The pause only makes the confirmation likely to succeed, so it may end at any time.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kvcore_raft::offline;
use kvcore_types::{Bug, Error, Kind, Result, injected};
use tokio::time::Instant;

use super::export::{Export, Summary, restoring};
use crate::partition::propose::Paused;
use crate::partition::replica::Replica;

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
        let view = self.engine_view()?;
        let mut export = Export::new(self.partition(), view, self.sweeper.elapsed_time());
        export.replica = Some(self.id());
        export.tracked = self.changes.clone();
        Ok(Pinned {
            replica: self,
            export,
            paused: (!injected(Bug::UnconfirmedCut)).then_some(paused),
        })
    }

    /// Checks that the partition is open to clients.
    ///
    /// # Errors
    /// `Unavailable` during a restore.
    pub fn check_restored(&self) -> Result<()> {
        if self.restoring.load(Ordering::Acquire) { Err(restoring()) } else { Ok(()) }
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
