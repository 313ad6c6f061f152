//! Spares keep no links to each other, so that their idle cost does not grow with the cluster.
//!
//! A spare dials another only for a call, and closes that link once it is idle. It learns which of the others are up from
//! the relays, which watch every member.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Pool;
use super::slots::{Slots, Target};
use crate::rpc::link::CloseReason;
use crate::types::{Kind, NodeId};

/// How long an unused link between two spares stays open.
const IDLE: Duration = Duration::from_secs(7);

/// The members that watch only the others, and whether this node is one of them.
#[derive(Default)]
pub(crate) struct Spares {
    pub(crate) members: BTreeSet<NodeId>,
    pub(crate) local: bool,
}

impl Spares {
    /// Whether this node needs no link to that one.
    pub(super) fn ignores(&self, node: NodeId) -> bool {
        self.local && self.members.contains(&node)
    }
}

impl Slots {
    /// The unwatched members to which a relay has a link.
    pub(super) fn reported(&self) -> BTreeSet<NodeId> {
        let unwatched = self.spares.members.iter().filter(|_| self.spares.local);
        unwatched.copied().filter(|node| self.first_relay_to(*node).is_some()).collect()
    }
}

impl Pool {
    /// Sets the spares, and closes the idle links that are no longer needed.
    pub(crate) fn set_spares(&self, spares: Spares) {
        let mut slots = self.0.slots.lock();
        let mut relays = std::mem::take(&mut slots.relays);
        relays.retain(|it, _| !spares.ignores(*it) && slots.current(&Target::Node(*it)).is_some());
        let links = slots.open_matching(|caller| caller.node.is_some_and(|it| spares.ignores(it)));
        (slots.relays, slots.spares) = (relays, spares);
        drop(slots);
        for link in links.iter().filter(|link| link.is_idle_for(IDLE)) {
            link.end(CloseReason::new(Kind::Unavailable, "the idle connection was closed"));
        }
    }

    /// Whether this node is a spare that does not watch the other spares.
    pub(crate) fn is_spare(&self) -> bool {
        self.0.slots.lock().spares.local
    }

    /// Whether this node keeps a link to that member.
    pub(crate) fn watches(&self, node: NodeId) -> bool {
        !self.0.slots.lock().spares.ignores(node)
    }

    /// Whether another node has a link to that member, and no link from here has failed.
    pub(crate) fn is_dialling(&self, node: NodeId) -> bool {
        let slots = self.0.slots.lock();
        !slots.is_down(&Target::Node(node)) && slots.first_relay_to(node).is_some()
    }

    /// The members that this node does not watch, and that others have a link to.
    pub(crate) fn reported(&self) -> BTreeSet<NodeId> {
        self.0.slots.lock().reported()
    }
}
