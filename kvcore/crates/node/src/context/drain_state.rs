//! The state of an ephemeral node's drain. `lifecycle/drain/machine.rs` has its transitions.

/// What the drain has published. Other members learn it from ping replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DrainState {
    pub(crate) phase: Phase,
    pub(crate) pace: Pace,
}

/// How far the drain has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// None is requested. If the metadata says that the node is leaving, an operator has told it to.
    Serving,
    /// None is requested any more, but the metadata may still record one of this run or the last.
    Cancelling,
    /// The node holds nothing, but may be given replicas until its leave is committed.
    Leaving,
    /// Its replicas and its vote move to other members.
    Moving,
    /// No other member stays, so it waits for instances that may take the data.
    Last,
    /// The data cannot move, and the node waits for the archive's final record.
    Saving,
    /// The record is final. The node still serves.
    Saved,
    /// The same, and it is closing and needs nothing more from the other members.
    Finished,
    /// The cluster no longer needs the node.
    Drained,
}

/// Whether groups may give up a copy for the drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// No, because it can wait for other members.
    Patient,
    /// Only if no member can take the copy.
    Normal,
    /// Yes, because there is no time to move it.
    Hurried,
}

impl DrainState {
    /// A drain that may begin at any time is patient at first.
    pub(crate) fn idle(phase: Phase) -> DrainState {
        DrainState { phase, pace: Pace::Patient }
    }
}

impl Phase {
    /// Whether the node relies on a final record.
    pub(crate) fn is_saving(self) -> bool {
        self == Phase::Saving || self.is_saved()
    }

    /// Whether that record has been written.
    pub(crate) fn is_saved(self) -> bool {
        matches!(self, Phase::Saved | Phase::Finished)
    }
}
