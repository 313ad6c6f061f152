//! The views that this node holds for backups in progress.
//!
//! They belong to the node, so they outlast leader changes and replica moves. They hold disk space, so they expire unless
//! the backup renews them.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_state::partition::{Export, Pinned};
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long views are kept after their last use.
const EXPIRY: Duration = Duration::from_secs(30);
/// The maximum number of concurrent backups.
const MAX_CUTS: usize = 16;

/// This node's views of one cut: the consistent snapshot of all partitions that a backup reads.
pub(super) struct Views {
    /// Views that await confirmation.
    pub(super) pinned: Vec<Pinned>,
    pub(super) confirmed: Vec<Export>,
    used: Instant,
}

/// The views, by cut.
#[derive(Default)]
pub(super) struct PinnedViews(Mutex<BTreeMap<u64, Views>>);

impl PinnedViews {
    /// Adds a cut without views.
    pub(super) fn open(&self, cut: u64) -> Result<()> {
        let mut cuts = self.0.lock();
        if cuts.len() >= MAX_CUTS || cuts.contains_key(&cut) {
            let message = "the node holds views for too many backups; those of killed backups expire after 30 s";
            return Err(Error::new(Kind::Overloaded, message).with("limit", MAX_CUTS));
        }
        cuts.insert(cut, Views { pinned: Vec::new(), confirmed: Vec::new(), used: Instant::now() });
        Ok(())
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

    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }
}

/// The error for a view that is not here.
pub(super) fn lost() -> Error {
    Error::new(Kind::NotFound, "the node no longer has its view for the backup")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn views_are_bounded_and_expire_unless_they_are_used() {
        let views = PinnedViews::default();
        (0..MAX_CUTS as u64).for_each(|cut| views.open(cut).unwrap());
        assert_eq!(views.open(99).unwrap_err().kind(), Kind::Overloaded);
        for _ in 0..2 {
            tokio::time::advance(EXPIRY / 2).await;
            views.with(3, |_| ()).unwrap();
            views.expire();
        }
        assert_eq!(views.len(), 1);
        assert_eq!(views.with(4, |_| ()).unwrap_err().kind(), Kind::NotFound);
    }
}
