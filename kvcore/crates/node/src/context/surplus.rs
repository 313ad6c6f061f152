//! Whether a new member has become ready without another having stopped. `lifecycle/pacing.rs` has the reason.

use std::collections::BTreeSet;

use kvcore_state::metadata::State;
use kvcore_types::NodeId;
use tokio::time::Instant;

pub(crate) enum Surplus {
    /// It has passed no probe. With the active members.
    Unprobed(BTreeSet<NodeId>),
    /// With the members that were active before the probe.
    Since(Instant, BTreeSet<NodeId>),
    Ended,
}

impl Surplus {
    /// When the node first passed a probe, until a member has stopped.
    pub(crate) fn since(&self) -> Option<Instant> {
        if let Surplus::Since(at, _) = self { Some(*at) } else { None }
    }

    pub(crate) fn note_passed_probe(&mut self) {
        if let Surplus::Unprobed(members) = self {
            *self = Surplus::Since(Instant::now(), std::mem::take(members));
        }
    }

    pub(crate) fn note_members(&mut self, state: &State) {
        match self {
            Surplus::Unprobed(members) => {
                *members =
                    state.members.keys().copied().filter(|node| state.is_active(*node)).collect();
            }
            Surplus::Since(_, members) if members.iter().all(|node| state.is_active(*node)) => {}
            Surplus::Since(..) | Surplus::Ended => *self = Surplus::Ended,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::target::tests::{balanced_cluster, member};

    #[test]
    fn a_surplus_lasts_from_the_first_probe_until_a_member_stops() {
        let mut state = balanced_cluster(4, 1);
        let mut surplus = Surplus::Unprobed(BTreeSet::new());
        member(&mut state, 1).leaving = true;
        surplus.note_members(&state);
        assert_eq!(surplus.since(), None);
        surplus.note_passed_probe();
        surplus.note_members(&state);
        assert!(surplus.since().is_some());
        for is_dead in [true, false] {
            member(&mut state, 2).dead = is_dead;
            surplus.note_members(&state);
            surplus.note_passed_probe();
            assert_eq!(surplus.since(), None);
        }
    }
}
