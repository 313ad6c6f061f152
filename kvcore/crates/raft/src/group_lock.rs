//! A per-group lock: on each node, at most one replica uses a group's log and state at a time.

use std::collections::HashSet;
use std::sync::Arc;

use kvcore_types::{Error, GroupId, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The locked groups of a node. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct GroupLocks(Arc<Mutex<HashSet<GroupId>>>);

/// Exclusive access to a group's log and state on this node, released with the last clone. Every task of the
/// replica holds one, including a detached snapshot install.
#[derive(Clone)]
pub struct GroupLock(Arc<Guard>);

struct Guard {
    locks: GroupLocks,
    group: GroupId,
    alive: watch::Sender<()>,
}

impl GroupLocks {
    /// Locks a group, or fails with `Unavailable` if it is locked.
    pub(super) fn try_lock(&self, group: GroupId) -> Result<GroupLock> {
        if !self.0.lock().insert(group) {
            return Err(locked_error(group));
        }
        let (alive, _) = watch::channel(());
        Ok(GroupLock(Arc::new(Guard { locks: self.clone(), group, alive })))
    }

    /// Fails with `Unavailable` if any group is locked.
    pub(super) fn check_unlocked(&self) -> Result<()> {
        self.0.lock().iter().next().map_or(Ok(()), |group| Err(locked_error(*group)))
    }
}

fn locked_error(group: GroupId) -> Error {
    Error::new(Kind::Unavailable, "a replica on this node still holds the group lock")
        .with("group", group)
}

impl GroupLock {
    pub(super) fn released(&self) -> LockReleased {
        LockReleased(self.0.alive.subscribe())
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.locks.0.lock().remove(&self.group);
    }
}

/// Signals the release of a [`GroupLock`]. Cheap to clone.
#[derive(Clone)]
pub(super) struct LockReleased(watch::Receiver<()>);

impl LockReleased {
    pub(super) async fn wait(&mut self) {
        while self.0.changed().await.is_ok() {}
    }

    pub(super) fn is_released(&self) -> bool {
        self.0.has_changed().is_err()
    }
}
