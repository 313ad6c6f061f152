//! The drain as a pure function, from its phase and an observation to its next step.
//!
//! The replicas move to members that stay. If there is no time for that, the groups shrink, provided that a member that stays
//! has the data. Otherwise the node joins a stop, in which the quorum writes a final record to the archive. A cluster that has
//! no archive, or is below feature level 19, leaves the data with its last member instead.

use std::sync::Arc;
use std::time::Duration;

use kvcore_state::metadata::State;
use kvcore_types::{NodeId, level};

use crate::context::{DrainState, Pace, Phase};
use crate::planner::timers::REMOVAL;

/// The time that is reserved for saving the data, besides that for its bytes.
const SAVE_TIME: Duration = Duration::from_secs(4);
/// The result is reported this long before the callers give up.
const REPORT_TIME: Duration = Duration::from_millis(750);
/// Members that are told to stop together begin their drains within this time.
const TOGETHER: Duration = Duration::from_secs(1);
/// Copies can be this many times as fast as the rate that is assumed.
const SPEEDUP: u32 = 4;

/// What the node knows at one instant.
#[derive(Clone)]
pub(super) struct Observation {
    pub(super) state: Arc<State>,
    pub(super) node: NodeId,
    pub(super) request: Option<Request>,
    /// Whether the last [`Action::Stay`] has succeeded.
    pub(super) has_stayed: bool,
    pub(super) vote: Vote,
    /// Whether every group can commit.
    pub(super) has_quorums: bool,
    /// The members in other processes that it reaches.
    pub(super) others: Vec<Other>,
    /// Whether members that have gone silent may return.
    pub(super) has_silent_members: bool,
    pub(super) lookup: Lookup,
    pub(super) archive: Option<Archived>,
    pub(super) backup: Backup,
    /// The time to shrink the groups, and the time to copy the node's data at the assumed rate.
    pub(super) time_to_shrink: Duration,
    pub(super) time_to_move: Duration,
}

#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) elapsed: Duration,
    /// Until the first caller gives up.
    pub(super) left: Duration,
    pub(super) is_closing: bool,
}

/// The node's part in the metadata group.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Vote {
    None,
    /// It has none in a membership that is not committed yet.
    Unsettled,
    Shared,
    Only,
}

#[derive(Clone, Copy)]
pub(super) struct Other {
    pub(super) node: NodeId,
    /// Whether it has the same archive.
    pub(super) has_archive: bool,
    pub(super) is_finished: bool,
}

/// Whether `join` leads to instances that have yet to start.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Lookup {
    Unknown,
    Nobody,
    Expected,
}

/// What the node knows of its archive.
#[derive(Clone, Copy, Default)]
pub(super) struct Archived {
    /// The number of the stop in the last record.
    pub(super) stop: u64,
    /// For a last member below feature level 19.
    pub(super) may_be_final: bool,
    pub(super) is_final: bool,
    /// How long the next record would take.
    pub(super) upload: Duration,
}

/// The backup that the last member takes when nobody is left to wait for, and again at its close.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Backup {
    /// There is no `backup_dir`.
    None,
    Due,
    Running,
    Done,
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) state: DrainState,
    pub(super) outcome: Outcome,
    pub(super) action: Option<Action>,
}

/// What the callers are told.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Outcome {
    Serving,
    Waiting(Awaited),
    Drained,
    /// The last member has no archive, and nobody to wait for. Nothing restores a backup by itself.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Awaited {
    Moves,
    SilentMembers,
    Lookup,
    NewInstances,
    RunningInstances,
    Archive,
    Backup,
}

/// It is repeated until the observation shows its effect.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    /// Undoes `Leave` and `JoinStop`.
    Stay,
    Leave,
    JoinStop,
    /// Looks for instances that have yet to start, for at most this long.
    Look(Duration),
    TakeBackup,
}

/// Decides what follows a phase.
pub(super) fn step(phase: Phase, seen: &Observation) -> Step {
    let Some(request) = seen.request else { return stay(phase, seen) };
    let drain = Drain { phase, seen, request };
    if !drain.is_needed() {
        // Until its leave is committed, a spare may be promoted.
        let gives_up = request.is_closing && drain.has_successor() && request.elapsed >= REMOVAL;
        if drain.is_leaving() || gives_up {
            return drain.leave(Phase::Drained, Outcome::Drained);
        }
        if drain.has_successor() || !drain.can_stop() {
            return drain.leave(Phase::Leaving, Outcome::Waiting(Awaited::Moves));
        }
    }
    if drain.can_stop() {
        drain.move_or_stop()
    } else if seen.vote == Vote::Only && drain.is_last() {
        drain.keep_as_last_member()
    } else {
        drain.leave(Phase::Moving, Outcome::Waiting(Awaited::Moves))
    }
}

fn stay(phase: Phase, seen: &Observation) -> Step {
    let is_cancelled = phase == Phase::Serving || phase == Phase::Cancelling && seen.has_stayed;
    let (phase, action) = match is_cancelled && !seen.state.stop.members.contains(&seen.node) {
        true => (Phase::Serving, None),
        false => (Phase::Cancelling, Some(Action::Stay)),
    };
    Step { state: DrainState::idle(phase), outcome: Outcome::Serving, action }
}

/// A drain that is requested.
struct Drain<'a> {
    phase: Phase,
    seen: &'a Observation,
    request: Request,
}

impl Drain<'_> {
    fn move_or_stop(&self) -> Step {
        let Observation { state, node, lookup, has_silent_members, .. } = self.seen;
        let is_alone = self.other_members().all(|other| !state.stays(other));
        let expects_nobody = !has_silent_members && *lookup == Lookup::Nobody;
        let must_stop = state.stop.members.contains(node)
            || self.request.left <= self.time_to_save()
            || !self.is_covered() && (state.stop.is_active() || self.pace() == Pace::Hurried)
            || is_alone && (expects_nobody || self.phase.is_saving());
        if must_stop {
            self.save()
        } else if is_alone {
            self.await_instances(self.request.left.saturating_sub(self.time_to_hurry()))
        } else {
            self.leave(Phase::Moving, Outcome::Waiting(Awaited::Moves))
        }
    }

    /// Waits while another instance may take the data. Then, or when the time runs short, it saves the data if it can.
    fn keep_as_last_member(&self) -> Step {
        let Observation { archive, backup, lookup, others, has_silent_members, .. } = self.seen;
        let spare_time = self.request.left.saturating_sub(self.time_to_save());
        let expects_nobody = !has_silent_members && others.is_empty() && *lookup == Lookup::Nobody;
        let has_begun = self.phase.is_saving() || archive.is_some_and(|known| known.may_be_final);
        let is_due = expects_nobody || spare_time.is_zero();
        match backup {
            _ if archive.is_some() && (is_due || has_begun) => self.save(),
            Backup::Due if is_due => self.next(Phase::Last, Awaited::Backup, Action::TakeBackup),
            Backup::Running => self.next(Phase::Last, Awaited::Backup, None),
            // The cause may end, so the lookups continue.
            _ if expects_nobody => {
                Step { outcome: Outcome::Failed, ..self.await_instances(spare_time) }
            }
            _ if !has_silent_members && !others.is_empty() => {
                self.next(Phase::Last, Awaited::RunningInstances, None)
            }
            _ => self.await_instances(spare_time),
        }
    }

    /// A lookup that hangs must not use more than `spare_time`, while there is some.
    fn await_instances(&self, spare_time: Duration) -> Step {
        let look = Action::Look(if spare_time.is_zero() { Duration::MAX } else { spare_time });
        match self.seen.lookup {
            _ if self.seen.has_silent_members => {
                self.next(Phase::Last, Awaited::SilentMembers, None)
            }
            Lookup::Unknown => self.next(Phase::Last, Awaited::Lookup, look),
            Lookup::Nobody | Lookup::Expected => {
                self.next(Phase::Last, Awaited::NewInstances, look)
            }
        }
    }

    /// Waits for the final record, and then stays for as long as other instances may need the node.
    fn save(&self) -> Step {
        let Observation { state, node, others, has_quorums, .. } = self.seen;
        let Request { left, is_closing, .. } = self.request;
        let archive = self.seen.archive.unwrap_or_default();
        let has_joined = state.stop.members.contains(node);
        let takes_backup = !self.has_successor() && *has_quorums;
        let backup = if takes_backup { self.seen.backup } else { Backup::None };
        let action = match backup {
            _ if self.can_stop() && !has_joined => Some(Action::JoinStop),
            Backup::Due => Some(Action::TakeBackup),
            _ => self.leave_action(),
        };
        if !(has_joined && archive.stop == state.stop.number || archive.is_final) {
            return self.next(Phase::Saving, Awaited::Archive, action);
        }
        if matches!(backup, Backup::Due | Backup::Running) && left > REPORT_TIME {
            return self.next(Phase::Saved, Awaited::Backup, action);
        }
        // The members of a stop wait for each other only at their close, which follows their drain.
        let is_awaited = |other: &Other| {
            !other.is_finished && (is_closing || !state.stop.members.contains(&other.node))
        };
        let phase = if is_closing { Phase::Finished } else { Phase::Saved };
        let waiting = self.next(phase, Awaited::RunningInstances, action);
        match left > REPORT_TIME && *has_quorums && others.iter().any(is_awaited) {
            true => waiting,
            false => Step { outcome: Outcome::Drained, ..waiting },
        }
    }

    fn next(&self, phase: Phase, awaited: Awaited, action: impl Into<Option<Action>>) -> Step {
        let state = DrainState { phase, pace: self.pace() };
        Step { state, outcome: Outcome::Waiting(awaited), action: action.into() }
    }

    fn leave(&self, phase: Phase, outcome: Outcome) -> Step {
        let state = DrainState { phase, pace: self.pace() };
        Step { state, outcome, action: self.leave_action() }
    }

    /// The metadata refuses the last member that stays.
    fn leave_action(&self) -> Option<Action> {
        // A member that is not recorded as ephemeral yet would be removed for good.
        let may_leave = self.request.is_closing || self.seen.state.is_ephemeral(self.seen.node);
        (!self.is_leaving() && self.has_successor() && may_leave).then_some(Action::Leave)
    }

    fn pace(&self) -> Pace {
        let Observation { time_to_shrink, time_to_move, has_silent_members, .. } = *self.seen;
        let Request { elapsed, left, .. } = self.request;
        let is_hopeless = elapsed >= TOGETHER && time_to_move / SPEEDUP > left;
        if self.can_stop() && (left <= self.time_to_hurry() || is_hopeless) {
            Pace::Hurried
        } else if self.can_stop() && elapsed < TOGETHER
            || has_silent_members && left > time_to_shrink + time_to_move + self.time_to_save()
        {
            Pace::Patient
        } else {
            Pace::Normal
        }
    }

    /// The time that is reserved for a final record or a backup.
    fn time_to_save(&self) -> Duration {
        match self.seen.archive {
            Some(archive) if self.can_stop() => self.share(SAVE_TIME + archive.upload),
            None if self.seen.backup == Backup::None => Duration::ZERO,
            _ => SAVE_TIME + self.seen.time_to_move,
        }
    }

    /// From then on the groups shrink, or the final record is written if they cannot.
    fn time_to_hurry(&self) -> Duration {
        let upload = self.seen.archive.unwrap_or_default().upload;
        self.share(self.seen.time_to_shrink) + self.share(SAVE_TIME) + upload
    }

    /// A reserve takes at most a third of a drain, so that a short one still tries to move the data.
    fn share(&self, reserve: Duration) -> Duration {
        reserve.min(self.request.elapsed.saturating_add(self.request.left) / 3)
    }

    /// A former voter is needed until the membership without it is committed.
    fn is_needed(&self) -> bool {
        let was_needed =
            matches!(self.phase, Phase::Moving | Phase::Last) || self.phase.is_saving();
        self.seen.state.holds(self.seen.node)
            || matches!(self.seen.vote, Vote::Shared | Vote::Only)
            || self.seen.vote == Vote::Unsettled && was_needed
    }

    /// Whether the quorum can write a final record. A member without an archive would not wait for it.
    fn can_stop(&self) -> bool {
        let Observation { state, node, archive, others, .. } = self.seen;
        archive.is_some()
            && state.level >= level::STOPS
            && state.is_ephemeral(*node)
            && (others.iter().all(|other| other.has_archive)
                || state.stop.members.contains(node)
                || self.is_last())
    }

    /// Whether each of the node's partitions also has a replica on a member that stays.
    fn is_covered(&self) -> bool {
        let Observation { state, node, .. } = self.seen;
        let mut held = state.table.iter().filter(|(_, placed)| placed.replica_on(*node).is_some());
        held.all(|(_, placed)| {
            placed.replicas.iter().any(|replica| replica.node != *node && state.stays(replica.node))
        })
    }

    fn is_leaving(&self) -> bool {
        self.seen.state.members.get(&self.seen.node).is_some_and(|me| me.leaving)
    }

    fn has_successor(&self) -> bool {
        self.other_members().any(|other| self.seen.state.is_active(other))
    }

    fn is_last(&self) -> bool {
        !self.has_successor() && !self.other_members().any(|other| self.seen.state.holds(other))
    }

    fn other_members(&self) -> impl Iterator<Item = NodeId> {
        self.seen.state.members.keys().copied().filter(|other| *other != self.seen.node)
    }
}

#[cfg(test)]
#[path = "scenario_test.rs"]
mod scenarios;
