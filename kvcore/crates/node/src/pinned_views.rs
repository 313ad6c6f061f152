//! The views that this node holds for backups in progress, and for snapshots.
//!
//! They belong to the node, so they outlast leader changes and replica moves. They hold disk space, so they expire unless
//! they are renewed.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_state::partition::{Export, Pinned};
use kvcore_types::{Error, Kind, PartitionId, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long views are kept after their last use.
pub(super) const EXPIRY: Duration = Duration::from_secs(30);
/// The maximum number of concurrent backups.
const MAX_BACKUPS: usize = 16;
/// The most snapshots that one node has taken. A node has room for the views of two, because the metadata leader may change.
pub(super) const MAX_SNAPSHOTS: usize = 1024;

/// What a cut is for. Each has its own limit, so that snapshots cannot keep the archive from being written.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Backup,
    Snapshots,
}

/// This node's views of one cut: the state of all partitions at one instant.
pub(super) struct Views {
    /// Views that await confirmation.
    pub(super) pinned: Vec<Pinned>,
    pub(super) confirmed: Vec<Export>,
    purpose: Purpose,
    used: Instant,
}

/// The views, by cut.
#[derive(Default)]
pub(super) struct PinnedViews(Mutex<BTreeMap<u64, Views>>);

impl PinnedViews {
    /// Adds a cut without views.
    pub(super) fn open(&self, cut: u64, purpose: Purpose) -> Result<()> {
        let (name, limit) = match purpose {
            Purpose::Backup => ("backups", MAX_BACKUPS),
            Purpose::Snapshots => ("snapshots", 2 * MAX_SNAPSHOTS),
        };
        let mut cuts = self.0.lock();
        if count(&cuts, purpose) >= limit || cuts.contains_key(&cut) {
            let message = format!(
                "the node holds views for too many {name}; those of killed {name} expire after 30 s"
            );
            return Err(Error::new(Kind::Overloaded, message).with("limit", limit));
        }
        let used = Instant::now();
        cuts.insert(cut, Views { pinned: Vec::new(), confirmed: Vec::new(), purpose, used });
        Ok(())
    }

    /// A snapshot's view of a partition. Reading it renews nothing, or a caller could keep views that its share does not count.
    pub(super) fn of_snapshot(&self, cut: u64, partition: PartitionId) -> Result<Export> {
        let cuts = self.0.lock();
        let views = cuts.get(&cut).filter(|views| views.purpose == Purpose::Snapshots);
        let mut confirmed = views.into_iter().flat_map(|views| &views.confirmed);
        confirmed.find(|view| view.partition() == partition).cloned().ok_or_else(lost)
    }

    /// Gives access to the views of a cut, and renews them.
    pub(super) fn with<T>(&self, cut: u64, access: impl FnOnce(&mut Views) -> T) -> Result<T> {
        let mut cuts = self.0.lock();
        let views = cuts.get_mut(&cut).ok_or_else(lost)?;
        views.used = Instant::now();
        Ok(access(views))
    }

    pub(super) fn release(&self, cut: u64) {
        self.0.lock().remove(&cut);
    }

    /// Drops the views that have expired. Call it regularly.
    pub(super) fn expire(&self) {
        self.0.lock().retain(|_, views| views.used.elapsed() < EXPIRY);
    }

    /// Drops all views, which would keep the engine from closing.
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    pub(super) fn count(&self, purpose: Purpose) -> usize {
        count(&self.0.lock(), purpose)
    }
}

fn count(cuts: &BTreeMap<u64, Views>, purpose: Purpose) -> usize {
    cuts.values().filter(|views| views.purpose == purpose).count()
}

/// The error for a view that is not here.
pub(super) fn lost() -> Error {
    Error::new(Kind::NotFound, "the node no longer has its view")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn views_are_bounded_and_expire_unless_they_are_used() {
        let views = PinnedViews::default();
        (0..MAX_BACKUPS as u64).for_each(|cut| views.open(cut, Purpose::Backup).unwrap());
        assert_eq!(views.open(99, Purpose::Backup).unwrap_err().kind(), Kind::Overloaded);
        views.open(99, Purpose::Snapshots).unwrap();
        for _ in 0..2 {
            tokio::time::advance(EXPIRY / 2).await;
            views.with(3, |_| ()).unwrap();
            views.expire();
        }
        assert_eq!((views.count(Purpose::Backup), views.count(Purpose::Snapshots)), (1, 0));
        assert_eq!(views.with(4, |_| ()).unwrap_err().kind(), Kind::NotFound);
    }
}
