//! Stops, in which the quorum writes a final record to the archive. From feature level 19 on; ADR 0036 has the protocol.
//!
//! A stop's number is odd, and its cancellation raises it by one. So the metadata, the partitions and the archive each need
//! only the highest number that they have seen.

use std::collections::BTreeSet;

use kvcore_types::{Kind, NodeId, level};
use serde::{Deserialize, Serialize};

use super::change::Decision;
use super::state::{State, refused};

/// The cluster's last stop.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// It is 0 before the first.
    pub number: u64,
    /// The members that may end at any time once the record is final.
    pub members: BTreeSet<NodeId>,
}

/// Whether a number is that of a stop, and not of its cancellation.
pub fn is_stopping(number: u64) -> bool {
    !number.is_multiple_of(2)
}

impl Stop {
    /// Whether it has begun, and has not been cancelled.
    pub fn is_active(&self) -> bool {
        is_stopping(self.number)
    }
}

impl State {
    /// Whether a member is neither leaving nor dead, and takes no part in a stop.
    pub fn stays(&self, node: NodeId) -> bool {
        self.is_active(node) && !self.stop.members.contains(&node)
    }

    /// Whether any member [stays](State::stays).
    pub fn has_staying_member(&self) -> bool {
        self.members.keys().any(|node| self.stays(*node))
    }

    pub(super) fn join_stop(&mut self, node: NodeId) -> Decision {
        if let Err(error) = level::require(self.level, level::STOPS, "a stop") {
            return refused(error.kind(), error.message());
        }
        if !self.members.contains_key(&node) {
            return refused(Kind::NotFound, "no such member");
        }
        if self.stop.members.insert(node) {
            self.stop.number |= 1;
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn leave_stop(&mut self, node: NodeId) -> Decision {
        if self.stop.members.remove(&node) {
            self.bump_epoch();
        }
        Decision::Done
    }

    pub(super) fn cancel_stop(&mut self, number: u64) -> Decision {
        if number <= self.stop.number {
            return Decision::Done;
        }
        if self.level < level::STOPS || is_stopping(number) {
            return refused(Kind::InvalidArgument, "no stop can be cancelled with this number");
        }
        if self.stop.members.iter().any(|node| self.holds(*node)) {
            return refused(Kind::Unavailable, "a member with replicas relies on the stop");
        }
        self.stop = Stop { number, members: BTreeSet::new() };
        self.bump_epoch();
        Decision::Done
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::ClusterId;
    use kvcore_types::config::ClusterConfig;

    use super::*;
    use crate::metadata::{Change, NewMember};

    fn cluster(level: u8) -> State {
        let member = |id| NewMember {
            node: NodeId(id),
            address: id.to_string(),
            zone: None,
            weight_milli: 1000,
        };
        let mut state = State::default();
        let config = ClusterConfig::default();
        state.change(Change::FoundAt { cluster: ClusterId(1), config, founder: member(1), level });
        state.change(Change::JoinAt { member: member(2), replaces: None, level });
        state
    }

    #[test]
    fn a_stop_is_cancelled_only_when_no_holder_of_data_relies_on_it() {
        let mut state = cluster(level::STOPS);
        let [holder, spare] = [1, 2].map(NodeId);
        for (change, number) in [
            (Change::JoinStop { node: spare }, 1),
            (Change::JoinStop { node: holder }, 1),
            (Change::CancelStop { number: 2 }, 1),
            (Change::LeaveStop { node: holder }, 1),
            (Change::CancelStop { number: 2 }, 2),
            (Change::JoinStop { node: spare }, 3),
            // A planner that is late does not cancel the next stop.
            (Change::CancelStop { number: 2 }, 3),
        ] {
            state.change(change.clone());
            assert_eq!(state.stop.number, number, "{change:?}");
            assert_eq!(State::decode(&state.encode().unwrap()).unwrap(), state);
        }
        assert!(state.stays(holder) && !state.stays(spare));
    }

    #[test]
    fn the_level_of_the_previous_release_has_no_stops() {
        let mut state = cluster(level::OLDEST);
        assert!(state.change(Change::JoinStop { node: NodeId(1) }).into_result().is_err());
        assert_eq!(state.stop, Stop::default());
    }
}
