//! Assigns a client's watches to groups that share polls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kvcore_types::{Error, Kind, Layout, PartitionId, Result, limits};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::buffer::Buffer;

/// The keys and prefixes of a group take at most this many bytes, plus one of them.
const GROUP_BYTES: usize = 64 * 1024;
/// Polls in flight. If more are needed, they wait only briefly and take turns.
pub(super) const POLLS: usize = 2048;
/// The bytes that the watches of a client buffer before each is limited to one small page.
const TOTAL_BYTES: usize = 64 * 1024 * 1024;

/// The groups of one client.
pub(crate) struct Hub {
    groups: Mutex<Vec<Arc<Group>>>,
    /// The number of long polls that the groups need, and the permits for them.
    pub(super) needed: AtomicUsize,
    pub(super) permits: Semaphore,
    pub(super) buffered: Arc<AtomicUsize>,
}

impl Default for Hub {
    fn default() -> Hub {
        let needed = AtomicUsize::new(0);
        let permits = Semaphore::new(POLLS);
        Hub { groups: Mutex::default(), needed, permits, buffered: Arc::default() }
    }
}

/// Watches that share polls. It ends with its last member.
pub(super) struct Group {
    /// The leaf that held the key or key group of each member when it joined; `None` for other prefixes.
    pub(super) leaf: Option<PartitionId>,
    /// The partitions that it polls.
    pub(super) polled: AtomicUsize,
    pub(super) members: Mutex<Vec<Arc<Buffer>>>,
    /// Signalled when the polls in flight may no longer cover all members.
    pub(super) changed: watch::Sender<()>,
}

impl Hub {
    /// Adds a watch to a group. Returns the group, and whether it is new.
    pub(super) fn join(&self, buffer: &Arc<Buffer>, layout: &Layout) -> Result<(Arc<Group>, bool)> {
        let member = buffer.clone();
        let leaf = layout.single_leaf(&buffer.filter);
        let mut groups = self.groups.lock();
        let mut watches = 0;
        groups.retain(|group| {
            let members = group.members.lock().len();
            watches += members;
            members > 0
        });
        if watches >= limits::WATCHES {
            let message =
                "the client has too many open watches; close some, or watch a common prefix";
            return Err(Error::new(Kind::Overloaded, message).with("limit", limits::WATCHES));
        }
        for group in groups.iter().filter(|group| group.leaf == leaf) {
            let mut members = group.members.lock();
            if (1..limits::POLL_FILTERS).contains(&members.len())
                && members.iter().map(|member| member.filter.key.len()).sum::<usize>() < GROUP_BYTES
            {
                members.push(member);
                group.replan();
                return Ok((group.clone(), false));
            }
        }
        let group = Arc::new(Group {
            leaf,
            polled: AtomicUsize::default(),
            members: Mutex::new(vec![member]),
            changed: watch::Sender::new(()),
        });
        groups.push(group.clone());
        Ok((group, true))
    }

    pub(super) fn is_low_on_memory(&self) -> bool {
        self.buffered.load(Ordering::Relaxed) >= TOTAL_BYTES
    }
}

impl Group {
    pub(super) fn replan(&self) {
        self.changed.send_replace(());
    }

    pub(super) fn leave(&self, buffer: &Arc<Buffer>) {
        let mut members = self.members.lock();
        members.retain(|member| !Arc::ptr_eq(member, buffer));
        if members.is_empty() {
            self.replan();
        }
    }

    pub(super) fn members(&self) -> Vec<Arc<Buffer>> {
        self.members.lock().clone()
    }
}
