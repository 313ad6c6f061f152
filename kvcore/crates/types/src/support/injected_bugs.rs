//! Injected bugs, which check that the tests detect them.
//!
//! They exist only in builds with the cargo feature `planted`, where `DISTKV_PLANTED` names the one to enable.
//! In other builds [`injected`] is always `false`.

/// A bug that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The log reports writes as synced without syncing them.
    SkippedSync,
    /// A vote is not persisted: after a restart a replica may vote twice in a term.
    ForgottenVote,
    /// A leader's lease never expires.
    EndlessLease,
    /// A snapshot omits the sessions' cached responses, so a retried write is applied again.
    LostSessions,
    /// An interrupted membership change is never completed, so the group stays in joint consensus.
    HalfChange,
    /// Replicas are placed by the ring alone, without a per-node load bound.
    Heap,
    /// A command does not see earlier writes of its apply batch, so replicas that batch differently diverge.
    BlindCommands,
    /// A replica persists the wrong identity.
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
    /// A leader makes itself the only voter without ending its read leases.
    UnrevokedScaleIn,
    /// A replica votes and campaigns although it may have granted a read lease that is still valid.
    VotingGrantor,
    /// A drain shrinks the groups although silent members may return.
    EarlyShrink,
    /// A leader registers a key for a cache while a write of it is pending.
    CachedDuringWrite,
    /// A write does not wait for the caches that have its key.
    IgnoredCache,
    /// Read leases ignore the keys that a transaction prepares.
    UnannouncedPrepare,
    /// Read leases ignore a change of a key's TTL.
    UnannouncedTtl,
    /// Read leases ignore the seal of a split.
    UnannouncedSeal,
    /// Read leases ignore the fence of a key group.
    UnannouncedFence,
    /// A cache stores a reply that an invalidation has overtaken.
    CachedOvertakenReply,
    /// A cache keeps its entries when their lease ends.
    KeptAfterLease,
    /// A cache serves a key after its TTL.
    CachedPastTtl,
    /// A restarted sole voter accepts writes while the leases of caches may be valid.
    ForgottenCaches,
    /// After a final record, a write is acknowledged before the archive has it.
    UnarchivedWrite,
    /// After a final record, a read needs no lease.
    UnleasedRead,
    /// The archive omits locks and elections.
    UnarchivedLocks,
    /// Only the partitions' present leaders know of a stop.
    UnloggedStop,
    /// A record is final although its cut was taken before the partitions logged the stop.
    PrematureFinalRecord,
    /// Members that are left without a quorum after a final record do not close the epoch.
    UnclosedEpoch,
    /// The partitions resume after a stop without a record that cancels it.
    UncancelledStop,
    /// A snapshot shares a cut that has begun before its call.
    EarlyCut,
    /// A follower vouches for a leader without regard to its own term.
    UncheckedWitness,
    /// A transaction that has read one key tentatively does not validate it.
    UnvalidatedRead,
    /// A replica leaves the keys of the entries that it appends in the cache.
    UnannouncedAppend,
}

/// Whether the bug is enabled.
#[cfg(feature = "planted")]
pub fn injected(bug: Bug) -> bool {
    use std::sync::OnceLock;
    static ENABLED: OnceLock<String> = OnceLock::new();
    let enabled = ENABLED.get_or_init(|| std::env::var("DISTKV_PLANTED").unwrap_or_default());
    *enabled == format!("{bug:?}")
}

/// Whether the bug is enabled.
#[cfg(not(feature = "planted"))]
pub const fn injected(_: Bug) -> bool {
    false
}
