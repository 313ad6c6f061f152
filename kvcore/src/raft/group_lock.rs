//! A per-group lock: on each node, at most one replica uses a group's log and state at a time.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::types::{Error, GroupId, Kind, Result};

/// The groups of a node that somebody has hold of. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Holds(Arc<Mutex<HashSet<GroupId>>>);

/// The right to a group's log and state on this node: from when a replica opens them until nothing of that replica
/// is at work on them any more, be it an installation that nobody waits for. Cheap to clone; ends with the
/// last clone.
#[derive(Clone)]
pub struct Hold(Arc<Held>);

struct Held {
    holds: Holds,
    group: GroupId,
    alive: watch::Sender<()>,
}

impl Holds {
    /// Takes hold of a group.
    ///
    /// # Errors
    /// `Unavailable` if somebody has hold of it.
    pub(super) fn take(&self, group: GroupId) -> Result<Hold> {
        if !self.0.lock().insert(group) {
            return Err(at_work(group));
        }
        let (alive, _) = watch::channel(());
        Ok(Hold(Arc::new(Held { holds: self.clone(), group, alive })))
    }

    /// # Errors
    /// `Unavailable` if somebody has hold of any group.
    pub(super) fn check_none(&self) -> Result<()> {
        self.0.lock().iter().next().map_or(Ok(()), |group| Err(at_work(*group)))
    }
}

fn at_work(group: GroupId) -> Error {
    Error::new(Kind::Unavailable, "a replica on this node still holds the group lock")
        .with("group", group)
}

impl Hold {
    /// Tells when the last clone is gone.
    pub(super) fn ended(&self) -> Ended {
        Ended(self.0.alive.subscribe())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.holds.0.lock().remove(&self.group);
    }
}

/// Tells when a hold has ended. Cheap to clone.
#[derive(Clone)]
pub(super) struct Ended(watch::Receiver<()>);

impl Ended {
    pub(super) async fn wait(&mut self) {
        while self.0.changed().await.is_ok() {}
    }

    pub(super) fn is_over(&self) -> bool {
        self.0.has_changed().is_err()
    }
}
