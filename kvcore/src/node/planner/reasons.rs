//! Why a step of a plan is blocked. Any user may read these texts, so they contain no key prefix.

use std::collections::BTreeSet;
use std::time::Duration;

use super::timers;
use crate::rpc::message;
use crate::types::PartitionId;

/// Maximum partitions listed in a message.
const MAX_LISTED: usize = 16;

/// The most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    MassFailure,
    NoQuorum,
    NoQuorumAfterwards,
    NoOtherNode,
    NoSpace,
    TargetSilent,
    TargetAbandoned,
    ReplicaSilent,
    VotersBehind,
    UnknownSize,
    NoSpaceToSplit,
    Refused,
    AwaitsMembers,
    Paused,
    Probation,
    Busy,
}

impl Reason {
    /// After how long it needs an operator's attention; `None` if it ends by itself, or is the operator's choice.
    pub(super) fn warns_after(self) -> Option<Duration> {
        match self {
            Reason::MassFailure => Some(Duration::ZERO),
            Reason::AwaitsMembers | Reason::Paused | Reason::Probation | Reason::Busy => None,
            _ => Some(timers::WARNING),
        }
    }

    fn text(self) -> &'static str {
        match self {
            Reason::MassFailure => {
                "too many nodes are unreachable at once, so their replicas are not rebuilt; check the network or raise max_dead_fraction"
            }
            Reason::NoQuorum => {
                "replicas cannot move without a quorum; start the nodes that are down, or check their links to the metadata leader"
            }
            Reason::NoQuorumAfterwards => {
                "a move would leave no quorum; start or remove the nodes that are down"
            }
            Reason::NoOtherNode => {
                "no other node can take the replicas of a dead or leaving one; start the dead node, or add one"
            }
            Reason::NoSpace => {
                "replicas do not fit on their target's disk; free space there, or add a node"
            }
            Reason::TargetSilent => {
                "the metadata leader does not reach the target of a move; check that node and the network"
            }
            Reason::TargetAbandoned => {
                "an earlier move to the same node made no progress; check its disk and network"
            }
            Reason::ReplicaSilent => {
                "replicas are not balanced while another of their partition is unreachable; start its node"
            }
            Reason::VotersBehind => {
                "the metadata group cannot change its voters, because some are down or behind; check their nodes"
            }
            Reason::UnknownSize => {
                "replicas cannot move until their leader has reported their size; check that they have one"
            }
            Reason::NoSpaceToSplit => {
                "a node lacks the space for a split; see `distkv partitions`, then free some or add a node"
            }
            Reason::Refused => {
                "the metadata would refuse a planned change; report this with the output of `distkv status`"
            }
            Reason::AwaitsMembers => {
                "groups do not shrink while a drain can wait for silent members"
            }
            Reason::Paused => "rebalancing is paused; run `distkv resume`",
            Reason::Probation => "moves wait for the probation of new nodes to end",
            Reason::Busy => "moves wait for other moves or a split",
        }
    }
}

/// A reason, and the partitions to which it applies.
#[derive(Debug)]
pub(crate) struct Blocked {
    pub(crate) reason: Reason,
    pub(crate) partitions: BTreeSet<PartitionId>,
    /// Whether it has lasted long enough to be a warning.
    pub(crate) lasting: bool,
}

impl From<&Blocked> for message::Blocked {
    fn from(blocked: &Blocked) -> message::Blocked {
        let text = blocked.reason.text();
        let reason = match list("partitions", blocked.partitions.iter().copied()) {
            Some(partitions) => format!("{text} ({partitions})"),
            None => text.to_owned(),
        };
        message::Blocked { reason, lasting: blocked.lasting }
    }
}

/// Formats a labelled list of partitions; `None` if it is empty.
pub(crate) fn list(
    label: &str,
    mut partitions: impl Iterator<Item = PartitionId>,
) -> Option<String> {
    let mut listed: Vec<_> =
        partitions.by_ref().take(MAX_LISTED).map(|id| id.to_string()).collect();
    if let more @ 1.. = partitions.count() {
        listed.push(format!("and {more} more"));
    }
    (!listed.is_empty()).then(|| format!("{label}: {}", listed.join(", ")))
}
