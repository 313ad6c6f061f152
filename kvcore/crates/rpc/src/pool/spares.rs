//! Spares keep no links to each other, so that their idle cost does not grow with the cluster.
//!
//! A spare dials another only for a call, and closes that link once it is idle. It learns which of the others are up from
//! the relays, which watch every member.

use std::collections::BTreeSet;
use std::time::Duration;

use kvcore_types::{Kind, NodeId};

use super::Pool;
use super::slots::{Slots, Spares, Target};
use crate::link::CloseReason;

/// How long an unused link between two spares stays open.
const IDLE: Duration = Duration::from_secs(7);

impl Slots {
    /// The unwatched members to which a relay has a link.
    pub(super) fn reported(&self) -> BTreeSet<NodeId> {
        let unwatched = self.spares.members.iter().filter(|_| self.spares.local);
        unwatched.copied().filter(|node| self.first_relay_to(*node).is_some()).collect()
    }
}

impl Pool {
    /// Sets the spares, and closes the idle links that are no longer needed.
    pub fn set_spares(&self, spares: Spares) {
        let mut slots = self.0.slots.lock();
        let mut relays = std::mem::take(&mut slots.relays);
        relays.retain(|node, _| {
            !spares.ignores(*node) && slots.current(&Target::Node(*node)).is_some()
        });
        let links =
            slots.open_matching(|caller| caller.node.is_some_and(|node| spares.ignores(node)));
        slots.relays = relays;
        slots.spares = spares;
        drop(slots);
        for link in links.iter().filter(|link| link.is_idle_for(IDLE)) {
            link.end(CloseReason::new(Kind::Unavailable, "the idle connection was closed"));
        }
    }

    /// Whether this node is a spare that does not watch the other spares.
    pub fn is_spare(&self) -> bool {
        self.0.slots.lock().spares.local
    }

    /// Whether this node keeps a link to that member.
    pub fn watches(&self, node: NodeId) -> bool {
        !self.0.slots.lock().spares.ignores(node)
    }

    /// Whether another node has a link to that member, and no link from here has failed.
    pub fn is_dialling(&self, node: NodeId) -> bool {
        let slots = self.0.slots.lock();
        !slots.is_down(&Target::Node(node)) && slots.first_relay_to(node).is_some()
    }

    /// The members that this node does not watch, and that others have a link to.
    pub fn reported(&self) -> BTreeSet<NodeId> {
        self.0.slots.lock().reported()
    }
}
