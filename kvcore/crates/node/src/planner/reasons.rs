//! Why a step of a plan is blocked. Any user may read these texts, so they contain no key prefix.

use std::time::Duration;

use itertools::Itertools;
use kvcore_types::PartitionId;

use super::timers;

/// Maximum partitions listed in a message.
const MAX_LISTED: usize = 16;

/// The most serious first. Each comment is the text for the operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, displaydoc::Display)]
pub(crate) enum Reason {
    /// too many nodes are unreachable at once, so their replicas are not rebuilt; check the network or raise max_dead_fraction
    MassFailure,
    /// the metadata leader cannot carry out its plans; check the disks and links of the nodes that vote
    NotCommitted,
    /// replicas cannot move without a quorum; start the nodes that are down, or check their links to the metadata leader
    NoQuorum,
    /// a move would leave no quorum; start or remove the nodes that are down
    NoQuorumAfterwards,
    /// no other node can take the replicas of a dead or leaving one; start the dead node, or add one
    NoOtherNode,
    /// replicas do not fit on their target's disk; free space there, or add a node
    NoSpace,
    /// the metadata leader does not reach the target of a move; check that node and the network
    TargetSilent,
    /// an earlier move to the same node made no progress; check its disk and network
    TargetAbandoned,
    /// replicas are not balanced while another of their partition is unreachable; start its node
    ReplicaSilent,
    /// the metadata group cannot change its voters, because some are down or behind; check their nodes
    VotersBehind,
    /// replicas cannot move until their leader has reported their size; check that they have one
    UnknownSize,
    /// a node lacks the space for a split; see `distkv partitions`, then free some or add a node
    NoSpaceToSplit,
    /// the metadata would refuse a planned change; report this with the output of `distkv status`
    Refused,
    /// groups do not shrink while a drain can wait for silent members
    AwaitsMembers,
    /// all members are stopping, so no replica moves
    Stopping,
    /// the replicas of a silent node are rebuilt when its timeout ends
    NotDeadYet,
    /// rebalancing is paused; run `distkv resume`
    Paused,
    /// moves wait for the probation of new nodes to end
    Probation,
    /// the storing members are saturated, and no spare has an idle core; add instances on other machines
    NoIdleSpare,
    /// a split waits; `distkv partitions` says for what
    SplitWaits,
    /// moves wait for other moves or a split
    #[default]
    Busy,
}

impl Reason {
    /// After how long it needs an operator's attention; `None` if it ends by itself, or is the operator's choice.
    pub(super) fn warns_after(self) -> Option<Duration> {
        match self {
            Reason::MassFailure => Some(Duration::ZERO),
            _ if self >= Reason::AwaitsMembers => None,
            _ => Some(timers::WARNING),
        }
    }
}

/// Names partitions by their numbers, as in "partition 0" or "partitions 2, 5"; `None` if there are none.
pub(crate) fn list(mut partitions: impl Iterator<Item = PartitionId>) -> Option<String> {
    let listed = Vec::from_iter(partitions.by_ref().take(MAX_LISTED));
    let numbers = listed.iter().join(", ");
    match (listed.len(), partitions.count()) {
        (0, _) => None,
        (1, _) => Some(format!("partition {numbers}")),
        (_, 0) => Some(format!("partitions {numbers}")),
        (_, more) => Some(format!("partitions {numbers}, and {more} more")),
    }
}
