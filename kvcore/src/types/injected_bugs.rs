//! Injected bugs, which check that the tests detect them.
//!
//! They exist only in builds with the `planted` feature, where an environment variable enables one.
//! In other builds [`planted`] is always `false`.

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The log says that it has synced what it has only written.
    SkippedSync,
    /// A vote is not written down: after a restart a replica may vote twice in a term.
    ForgottenVote,
    /// A leader trusts its lease for ever.
    EndlessLease,
    /// A snapshot comes without what its sessions were answered: a retried write is applied again.
    LostSessions,
    /// A change of voters that was broken off half way is left so: the group goes on needing two majorities.
    HalfChange,
    /// Replicas lie where the ring has them, however many are on one node.
    Heap,
    /// A command does not see what those before it in the same write to the state have changed: replicas that gather
    /// them in other ways come to differ.
    BlindCommands,
    /// A replica writes down another identity than its own.
    WrongIdentity,
    /// A participant of a transaction does not lock the keys and ranges that it only checks.
    NoReadLock,
    /// The home partition of a transaction does not store its commit records.
    LostDecision,
    /// Reads do not wait for write locks.
    IgnoredLock,
    /// The validation of a read-only transaction ignores recent deletions.
    NoDeletionList,
    /// A watch skips a change after a failed poll.
    DroppedEvent,
    /// Elapsed time follows the wall clock.
    EarlyExpiry,
    /// A get hides a key that may be overdue, and no operation logs its deletion.
    UnloggedExpiry,
    /// Writes ignore their fence.
    UncheckedFence,
    /// A backup neither pauses writes nor confirms that its views are of one instant.
    UnconfirmedCut,
    /// A backup discards the staged writes of committed transactions.
    UnresolvedCut,
    /// A leader takes the quorum of its term's first entry as the confirmation of every later read.
    StaleConfirmation,
    /// A partition still serves after it has been sealed for a split.
    ServingParent,
    /// The children of a split do not inherit their parent's sessions.
    UninheritedSessions,
    /// A partition still takes writes under a prefix that it has fenced for a key group.
    SkippedFence,
    /// A job stays ready when it is claimed.
    JobClaimedTwice,
    /// A node does not notice that its disk has stalled.
    IgnoredStall,
    /// Metadata voters are chosen without regard to zones.
    IgnoredZones,
    /// A node gets its leaderships back at once, however often it has failed.
    NoLeaderBackoff,
    /// Balancing moves ignore unreachable replicas.
    BalanceBeforeRepair,
    /// Members that have only just started may become the majority of a group.
    NoProbation,
    /// Elections ignore how long syncs take.
    NoElectionBackoff,
    /// A node with a stalled disk transfers leadership to nodes that are as slow.
    TransferToSlowDisk,
    /// `ok-to-stop` ignores the links between the remaining nodes.
    IgnoredLinks,
    /// A leader commits entries that a holder of a read lease lacks.
    IgnoredHolder,
    /// A holder of a read lease reads before it has applied the entries that it has acknowledged.
    UnappliedLocalRead,
    /// A leader transfers its leadership, or changes the membership, without ending its read leases.
    UnrevokedReadLease,
    /// A replica votes and campaigns although it may have granted a read lease that is still valid.
    VotingGrantor,
}

/// Whether that bug is planted.
#[cfg(feature = "planted")]
pub fn planted(bug: Bug) -> bool {
    use std::sync::OnceLock;
    static NAMED: OnceLock<String> = OnceLock::new();
    let named = NAMED.get_or_init(|| std::env::var("DISTKV_PLANTED").unwrap_or_default());
    *named == format!("{bug:?}")
}

/// Whether that bug is planted.
#[cfg(not(feature = "planted"))]
pub const fn planted(_: Bug) -> bool {
    false
}
