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
//! - a write was not confirmed within [`COMMIT_TIMEOUT`], so the leader's disk or a preferred follower is
//!   slow or down. Nothing is deferred while one of them lacks a committed entry;
//! - it answers much faster than a preferred follower;
//! - the follower is far behind;
//! - it holds a read lease, or must catch up to serve a read or to become leader;
//! - membership is changing, or it is still a learner.
//!
//! For the voter order, which failover also uses, see [`successors`](super::progress::successors).

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use kvcore_types::GroupId;
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use super::progress::Progress;
use crate::storage::log_store::LogStore;
use crate::types::Consensus;

type Append = AppendEntriesRequest<Consensus>;

/// How long entries are batched.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// A follower counts as caught up if at most this many entries follow its last append.
const MAX_LAG: u64 = 16;
/// How long a write may wait for the preferred followers. Longer than most syncs take.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(50);

/// A follower's position after it accepts an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentPosition {
    /// Its last log index.
    last: u64,
    /// Its commit index.
    committed: u64,
}

impl SentPosition {
    /// `None` for an empty append.
    fn after(append: &Append) -> Option<SentPosition> {
        let last = append.entries.last()?.log_id.index;
        let committed = append.leader_commit.map_or(0, |id| id.index);
        Some(SentPosition { last, committed: committed.min(last) })
    }
}

/// Awaits `pause` after each non-empty append. The next one is built lazily, so entries accumulate meanwhile.
pub(crate) fn batched<P: Future<Output = ()>>(
    appends: impl Stream<Item = Append> + Unpin,
    pause: impl Fn(SentPosition) -> P,
) -> impl Stream<Item = Append> {
    stream::unfold((appends, pause, None), |(mut appends, pause, sent)| async move {
        if let Some(sent) = sent {
            pause(sent).await;
        }
        let append = appends.next().await?;
        let sent = SentPosition::after(&append);
        Some((append, (appends, pause, sent)))
    })
}

/// Waits until the next entries are due for follower `to`. There is no delay for a lagging follower, or for the
/// metadata group, by which all nodes route.
pub(crate) async fn pause(
    group: GroupId,
    to: u64,
    sent: SentPosition,
    (log, progress): (&LogStore, &Progress),
    is_holder: impl Fn() -> bool,
) {
    let last = || log.state().last.map_or(0, |last| last.index);
    if group == GroupId::Metadata || sent.last + MAX_LAG < last() {
        return;
    }
    let until = Instant::now() + BATCH_DELAY;
    let mut expected = progress.committed();
    while Instant::now() < until
        && progress.can_defer(to)
        && progress.committed() >= expected
        && !is_holder()
    {
        expected = last();
        if tokio::time::timeout(COMMIT_TIMEOUT, progress.commit_requested(sent.committed))
            .await
            .is_ok()
        {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::replication::piggyback::tests::append;

    #[tokio::test]
    async fn an_append_is_deferred_until_a_commit_index_is_requested() {
        let appends = stream::iter([append(1, 0), append(1, 2), append(3, 1), append(4, 0)]);
        let progress = Progress::default();
        let mut batched =
            Box::pin(batched(appends, |sent| progress.commit_requested(sent.committed)));
        let mut next = || batched.next().now_or_never().map(|next| next.unwrap().entries.len());
        assert_eq!([next(), next(), next()], [Some(0), Some(2), None]);
        progress.request_commit(1);
        assert_eq!(next(), None, "already sent");
        progress.request_commit(3);
        assert_eq!([next(), next()], [Some(1), None]);
        progress.request_commit(4);
        assert_eq!(next(), Some(0));
    }
}
