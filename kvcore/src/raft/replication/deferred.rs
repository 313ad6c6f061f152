//! Deferred replication: batches entries for followers that the quorum does not need.
//!
//! A write is acknowledged once a quorum has it on disk. With three voters that is the leader and
//! one follower, so the leader sends entries immediately to the next voter after itself. The other
//! follower gets them slightly later in batches, each costing one message, wake-up and sync. The
//! guarantee is the same, since a write only ever waits for a quorum. (Moraru et al., *There Is
//! More Consensus in Egalitarian Parliaments*, 2013, call this thrifty.)
//!
//! Replication to a follower is immediate when:
//!
//! - a write was not confirmed within [`DOUBT`], so the leader's disk or a preferred follower is
//!   slow or down. Nothing is deferred while one of them lacks a committed entry;
//! - it answers much faster than a preferred follower;
//! - the follower is far behind;
//! - it holds a read lease, or must catch up to serve a read or to become leader;
//! - membership is changing, or it is still a learner.
//!
//! For the voter order, which failover also uses, see [`after`].

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use super::progress::Progress;
use crate::raft::storage::log_store::LogStore;
use crate::raft::types::Consensus;
use crate::types::GroupId;

type Append = AppendEntriesRequest<Consensus>;

/// For how long entries are gathered.
const GATHER: Duration = Duration::from_millis(100);
/// So many entries may have come since an append was made that had all there were.
const FEW: u64 = 16;
/// How long a write may wait for those that were asked first. Longer than most syncs take.
const DOUBT: Duration = Duration::from_millis(50);

/// Other voters in the order in which a leader asks them, and in which they lead after it: by their ids, from the
/// leader's on, and round. So where leaders are spread, this is as well.
pub(crate) fn after(leader: u64, voters: &BTreeSet<u64>) -> impl Iterator<Item = u64> {
    voters.range(leader + 1..).chain(voters.range(..leader)).copied()
}

/// How far a follower is, once it has taken what it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Told {
    /// The last entry that it has.
    last: u64,
    /// Up to where it knows the log to be committed.
    committed: u64,
}

impl Told {
    /// Nothing if there are no entries.
    fn by(append: &Append) -> Option<Told> {
        let last = append.entries.last()?.log_id.index;
        let committed = append.leader_commit.map_or(0, |id| id.index);
        Some(Told { last, committed: committed.min(last) })
    }
}

/// The appends to one follower. After one with entries the next is not taken, and hence not made, before the pause is over.
pub(crate) fn gathered<P: Future<Output = ()>>(
    appends: impl Stream<Item = Append> + Unpin,
    pause: impl Fn(Told) -> P,
) -> impl Stream<Item = Append> {
    stream::unfold((appends, pause, None), |(mut appends, pause, told)| async move {
        if let Some(told) = told {
            pause(told).await;
        }
        let append = appends.next().await?;
        let told = Told::by(&append);
        Some((append, (appends, pause, told)))
    })
}

/// Returns when the next entries are to go to a replica that was told so much. All nodes go by the map of the cluster, so
/// its entries wait for nothing; and who is far behind has enough to do.
pub(crate) async fn pause(
    group: GroupId,
    to: u64,
    told: Told,
    (log, progress): (&LogStore, &Progress),
    is_holder: impl Fn() -> bool,
) {
    let last = || log.state().last.map_or(0, |last| last.index);
    if group == GroupId::Metadata || told.last + FEW < last() {
        return;
    }
    let until = Instant::now() + GATHER;
    let mut expected = progress.committed();
    while Instant::now() < until
        && progress.is_spare(to)
        && progress.committed() >= expected
        && !is_holder()
    {
        expected = last();
        if tokio::time::timeout(DOUBT, progress.wanted(told.committed)).await.is_ok() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft::impls::EntryPayload;

    use super::*;
    use crate::raft::types::{LeaderId, LogEntry, Vote, log_id};
    use crate::wal::Position;

    #[test]
    fn each_voter_is_asked_first_by_one_leader() {
        let voters = BTreeSet::from([2, 3, 5, 8]);
        let order = |leader| after(leader, &voters).collect::<Vec<_>>();
        assert_eq!(order(2), [3, 5, 8]);
        assert_eq!(order(5), [8, 2, 3]);
        assert_eq!(order(8), [2, 3, 5]);
        // It may have left.
        assert_eq!(order(4), [5, 8, 2, 3]);
    }

    #[tokio::test]
    async fn what_follows_entries_waits_until_somebody_needs_it() {
        let at = |index| log_id(Position { term: 1, index });
        let append = |committed: u64, entries: u64| Append {
            vote: Vote { leader_id: LeaderId { term: 1, voted_for: 1 }, committed: true },
            prev_log_id: Some(at(committed)),
            entries: (committed + 1..=committed + entries)
                .map(|index| LogEntry { log_id: at(index), payload: EntryPayload::Blank })
                .collect(),
            leader_commit: Some(at(committed)),
        };
        let appends = stream::iter([append(1, 0), append(1, 2), append(3, 1), append(4, 0)]);
        let progress = Progress::default();
        let mut gathered = Box::pin(gathered(appends, |told| progress.wanted(told.committed)));
        let mut next = || gathered.next().now_or_never().map(|next| next.unwrap().entries.len());
        assert_eq!([next(), next(), next()], [Some(0), Some(2), None]);
        progress.want(1);
        assert_eq!(next(), None, "it was told that");
        progress.want(3);
        assert_eq!([next(), next()], [Some(1), None]);
        progress.want(4);
        assert_eq!(next(), Some(0));
    }
}
