//! The timers of the membership policy. `docs/internals/membership.md` has the same table.
//!
//! The dead node timeout and the probation are in `Tuning`. Those marked *scaled* grow with the heartbeat interval.

use std::time::Duration;

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// How long a member may be silent while a new, empty node waits to replace it. Scaled.
pub(super) const REPLACEMENT: Duration = seconds(2);
/// How long an ephemeral member may be silent: enough for another process of a shared store to take over. It is removed
/// after twice that. Scaled.
pub(super) const EPHEMERAL: Duration = seconds(5);
/// How long a repair waits for a silent target before it picks another. A new member needs a moment to connect.
pub(super) const CONNECT: Duration = seconds(2);
/// How long a move's target may be silent or full before the move is aborted.
pub(super) const ABORT: Duration = seconds(10);
/// A move may make no progress for the dead node timeout, within these bounds.
pub(crate) const MIN_STALL: Duration = seconds(10);
pub(crate) const MAX_STALL: Duration = seconds(60);
/// How long a node gets no new replica after a move to it was abandoned, and a cancelled split is not repeated.
pub(super) const BACKOFF: Duration = seconds(30);
/// How often bytes and request rates are compared, and in how many comparisons in a row they must be uneven.
pub(super) const COMPARISON: Duration = seconds(5);
pub(super) const COMPARISONS: u32 = 3;
/// How long a saturation must last before a partition splits or a spare is promoted.
pub(super) const SATURATION: Duration = seconds(30);
/// How long the load must fit on fewer storing members before one of them becomes a spare.
pub(super) const SCALE_IN: Duration = seconds(300);
/// How long a node must have run to cause a split in an `auto` cluster, unless the dead node timeout is shorter.
pub(super) const AUTO_UPTIME: Duration = seconds(300);
/// How long a step must be blocked to become a warning.
pub(super) const WARNING: Duration = seconds(10);
/// A member that was silent for longer before a drain is not expected back.
pub(crate) const EXPECTED_BACK: Duration = seconds(30);
/// The time that a drain keeps for shrinking the groups, apart from copying data. Scaled.
pub(crate) const SHRINK: Duration = seconds(7);
/// How long a closing node with nothing to move waits for its leave to commit, and then for its removal.
pub(crate) const REMOVAL: Duration = seconds(3);
/// How long a former member's address counts as stopped. Afterwards it may belong to a new instance.
pub(crate) const FORMER_ADDRESS: Duration = seconds(120);
