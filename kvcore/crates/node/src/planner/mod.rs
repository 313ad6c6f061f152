//! The membership policy: which members are dead, store data and vote, and which replicas move.
//!
//! [`plan`] is a pure function of a [`Snapshot`] and the leader's [`Memory`]. `rebalance/scheduler.rs` carries out its result.
//!
//! - `snapshot`: what a node knows of the members; `timers`: every policy timer; `quorum`: whether a group has a quorum.
//! - `dead_members` marks and removes members; `spares` chooses the ephemeral members that store data.
//! - `target` gets the target placement from `kvcore_state::placement`, which chooses the nodes.
//! - `moves` starts and aborts the moves to the target, within the limits of `capacity`.
//! - `stops` shrinks the groups of members that are in a hurry, and cancels a stop.
//! - `leader_location` keeps leaders near their quorum or in their zone; `skew` evens out bytes and request rates.
//! - `split_policy` chooses the splits; `saturation` finds the CPU load that needs a split or a spare.
//! - `metadata_voters` chooses the voters of the metadata group.
//! - `reasons`: why a step is blocked; `admission`: whether a member may leave, be removed or become ready.
//!
//! `scenarios/` has tests as text files, and its README their syntax.

pub(super) mod admission;
mod capacity;
mod dead_members;
mod leader_location;
pub(super) mod metadata_voters;
#[cfg(test)]
#[path = "model_test.rs"]
mod model;
pub(super) mod moves;
#[cfg(test)]
#[path = "property_test.rs"]
mod properties;
pub(super) mod quorum;
pub(super) mod reasons;
mod saturation;
#[cfg(test)]
#[path = "scenario_test.rs"]
mod scenarios;
pub(super) mod skew;
mod snapshot;
pub(super) mod spares;
pub(super) mod split_policy;
mod stops;
pub(super) mod target;
pub(super) mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use kvcore_rpc::message::Blocked;
use kvcore_state::metadata::{Change, State};
use kvcore_types::{Epoch, NodeId, PartitionId};
use tokio::time::Instant;

use self::leader_location::Avoided;
use self::metadata_voters::VoterStep;
use self::reasons::{Reason, list};
pub(super) use self::snapshot::{Liveness, Snapshot};

/// What the metadata leader is to do now.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The most urgent first, each with its log message, if it has one. Each assumes that those before it are committed.
    pub(super) changes: Vec<(Change, Option<&'static str>)>,
    /// To be taken after all changes.
    pub(super) voters: Option<VoterStep>,
    /// The most serious first, each with its text.
    pub(super) blocked: Vec<(Reason, Blocked)>,
}

/// The leader's state between rounds. Losing it may delay a change, but prevents none.
#[derive(Default)]
pub(super) struct Memory {
    began: Option<Instant>,
    /// The members that neither serve nor are reached through a relay.
    silent: Since<NodeId>,
    full: Since<NodeId>,
    saturated: Since<PartitionId>,
    /// For how long the storing members have been saturated together, and how many the load last needed, and when.
    overloaded: Since<()>,
    needed: Option<(usize, Instant)>,
    /// Whether the last plan could not be carried out.
    pub(super) failed: bool,
    blocked: Since<(Reason, Option<PartitionId>)>,
    /// The members that this leader last saw on probation after joining.
    short_lived: BTreeSet<NodeId>,
    /// The epoch at which nothing was left to move, and the replicas that were not to lead then.
    balanced: Option<Epoch>,
    avoided: Avoided,
    /// The targets of the moves in flight in the last round.
    targets: BTreeMap<PartitionId, NodeId>,
    /// When a move to a node that is up and has space was last abandoned.
    abandoned: BTreeMap<NodeId, Instant>,
    /// When a split of a partition was last seen in progress, while that partition is a leaf.
    splitting: BTreeMap<PartitionId, Instant>,
    /// When loads were last compared, and how often in a row the bytes and the request rates were uneven.
    compared: Option<Instant>,
    skewed: [u32; 2],
}

/// For how long each member of a set has been in it without interruption.
#[derive(Default)]
struct Since<T>(BTreeMap<T, (Instant, Duration)>);

impl<T: Copy + Ord> Since<T> {
    fn update(&mut self, members: impl Iterator<Item = T>, now: Instant) {
        let since = |member: &T| self.0.get(member).map_or(now, |(since, _)| *since);
        self.0 = members.map(|member| (member, (since(&member), now - since(&member)))).collect();
    }

    fn at_least(&self, member: T, time: Duration) -> bool {
        self.0.get(&member).is_some_and(|(_, elapsed)| *elapsed >= time)
    }

    fn contains(&self, member: T) -> bool {
        self.0.contains_key(&member)
    }
}

/// Plans one round: repairs first, then drains, spreading, splits, balance and leaders.
pub(super) fn plan(snapshot: Snapshot, memory: &mut Memory) -> Plan {
    let members = || snapshot.state.members.keys().copied();
    let now = snapshot.now;
    let silent =
        |node: &NodeId| matches!(snapshot.liveness(*node), Liveness::Down | Liveness::Linked);
    memory.silent.update(members().filter(silent), now);
    let full = snapshot.health.iter().filter(|(_, report)| report.full || report.room == Some(0));
    memory.full.update(full.map(|(node, _)| *node), now);

    let mut round = Round { snapshot, memory, changes: Vec::new(), blocked: BTreeSet::new() };
    round.blocked.extend(round.memory.failed.then_some((Reason::NotCommitted, None)));
    dead_members::mark(&mut round);
    stops::cancel(&mut round);
    let voters = if stops::is_ending(&round.snapshot.state) {
        round.block(Reason::Stopping, None);
        dead_members::remove_empty(&mut round);
        None
    } else {
        place(&mut round)
    };

    let Round { memory, changes, blocked, .. } = round;
    // The changes may fail, and others may then lead to the same epoch.
    memory.balanced.take_if(|_| !changes.is_empty());
    memory.blocked.update(blocked.iter().copied(), now);
    let by_reason = blocked.into_iter().chunk_by(|(reason, _)| *reason);
    let blocked = by_reason.into_iter().map(|(reason, steps)| {
        let steps = Vec::from_iter(steps);
        let warns = |partition| {
            reason.warns_after().is_some_and(|time| memory.blocked.at_least(partition, time))
        };
        let partitions = list(steps.iter().filter_map(|(_, id)| *id));
        let text =
            partitions.map_or_else(|| reason.to_string(), |list| format!("{reason} ({list})"));
        (reason, Blocked { reason: text, lasting: steps.into_iter().any(warns) })
    });
    Plan { changes, voters, blocked: blocked.collect() }
}

/// Plans the roles, replicas and leaders, and returns the next step of the metadata group.
fn place(round: &mut Round) -> Option<VoterStep> {
    spares::assign_roles(round);
    dead_members::record_short_lived(round);
    moves::abort(round);
    dead_members::remove_empty(round);
    stops::shrink(round);
    moves::rebalance(round);
    split_policy::begin(round);
    skew::even_out(round);
    metadata_voters::next_step(&round.snapshot).unwrap_or_else(|reason| {
        round.block(reason, None);
        None
    })
}

/// A plan that is being made. The snapshot's metadata includes the changes so far.
struct Round<'a> {
    snapshot: Snapshot,
    memory: &'a mut Memory,
    changes: Vec<(Change, Option<&'static str>)>,
    blocked: BTreeSet<(Reason, Option<PartitionId>)>,
}

impl Round<'_> {
    fn state(&self) -> Arc<State> {
        self.snapshot.state.clone()
    }

    /// Adds a change. One that the metadata would refuse is left out, so that it does not hold up the later ones.
    fn propose(&mut self, change: Change, message: impl Into<Option<&'static str>>) {
        match Arc::make_mut(&mut self.snapshot.state).change(change.clone()).into_result() {
            Ok(_) => self.changes.push((change, message.into())),
            Err(_) => self.block(Reason::Refused, None),
        }
    }

    fn block(&mut self, reason: Reason, partition: impl Into<Option<PartitionId>>) {
        self.blocked.insert((reason, partition.into()));
    }
}
