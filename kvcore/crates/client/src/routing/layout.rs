//! A client's cache of splits and key group rules. It is filled from routes and replies, and only grows.
//!
//! A node serves any partition that has ever existed, so a missing one costs a hop but never gives a wrong result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvcore_rpc::{convert, message};
use kvcore_types::{Layout, PartitionId};
use parking_lot::RwLock;

/// Clones share it.
#[derive(Clone, Default)]
pub(crate) struct KnownLayout(Arc<Known>);

#[derive(Default)]
struct Known {
    layout: RwLock<Layout>,
    has_routes: AtomicBool,
    /// A snapshot's keys stay where they were at its instant.
    is_fixed: AtomicBool,
}

impl KnownLayout {
    /// The layout at a snapshot's instant.
    pub(crate) fn of_snapshot(snapshot: &message::ReadSnapshotReply) -> KnownLayout {
        let layout = KnownLayout::default();
        layout.set_roots(snapshot.roots.try_into().unwrap_or(0));
        layout.learn(snapshot.leaves.iter().copied());
        layout.learn_rules(&snapshot.rules);
        layout.0.has_routes.store(true, Ordering::Release);
        layout.0.is_fixed.store(true, Ordering::Release);
        layout
    }

    /// `None` until the number of roots is known.
    pub(crate) fn get(&self) -> Option<Layout> {
        Some(self.0.layout.read().clone()).filter(|layout| layout.roots() > 0)
    }

    pub(crate) fn leaf_of(&self, key: &[u8]) -> Option<PartitionId> {
        let layout = self.0.layout.read();
        (layout.roots() > 0).then(|| layout.leaf_of(key))
    }

    pub(crate) fn set_roots(&self, roots: u16) {
        let mut layout = self.0.layout.write();
        if layout.roots() == 0 {
            let rules = std::mem::replace(&mut *layout, Layout::new(roots)).rules;
            layout.rules = rules;
        }
    }

    pub(crate) fn rules_version(&self) -> u32 {
        self.0.layout.read().rules.version()
    }

    /// Adopts a node's rules if they are newer.
    pub(crate) fn learn_rules(&self, rules: &[message::Colocation]) {
        if !rules.is_empty() && !self.is_fixed() {
            let mut layout = self.0.layout.write();
            if rules.len() > layout.rules.all().len() {
                layout.rules = convert::rules(rules);
            }
        }
    }

    pub(crate) fn learn_routes(&self, routes: &message::Routes) {
        self.set_roots(routes.partitions.try_into().unwrap_or(0));
        self.learn(routes.leaves.iter().map(|leaf| leaf.partition));
        self.learn_rules(&routes.rules);
        self.0.layout.write().auto = routes.auto_partitions;
        self.0.has_routes.store(true, Ordering::Release);
    }

    /// False while a client inside a node has only the number of roots.
    pub(crate) fn has_routes(&self) -> bool {
        self.0.has_routes.load(Ordering::Acquire)
    }

    /// Records partitions that a node has reported.
    pub(crate) fn learn(&self, partitions: impl Iterator<Item = u32>) {
        for partition in partitions.map(convert::partition_id) {
            let unknown = |layout: &Layout| layout.roots() > 0 && !layout.knows(partition);
            if unknown(&self.0.layout.read()) && !self.is_fixed() {
                self.0.layout.write().add(partition);
            }
        }
    }

    fn is_fixed(&self) -> bool {
        self.0.is_fixed.load(Ordering::Acquire)
    }
}
