//! Briefly delays a commit-only AppendEntries so that the next append can carry the commit index.
//!
//! openraft announces each commit immediately, in an empty append if there is no new entry. With
//! sequential writes that is every second append, and it costs as much as one with entries.
//! Follower reads are not delayed: the follower learns the commit index from the ReadIndex round.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use kvcore_types::GroupId;
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use crate::types::Consensus;

type Append = AppendEntriesRequest<Consensus>;

/// Followers apply the last write of a burst this much later.
const DELAY: Duration = Duration::from_millis(10);

/// The metadata group has no delay, because stale metadata misroutes requests.
pub(crate) fn piggyback_delay(group: GroupId) -> Duration {
    match group {
        GroupId::Metadata => Duration::ZERO,
        GroupId::Partition(_) => DELAY,
    }
}

/// Drops each empty append that the next one supersedes within `delay`.
pub(crate) fn coalesced(
    appends: impl Stream<Item = Append> + Unpin,
    delay: impl Fn() -> Duration + Copy,
) -> impl Stream<Item = Append> {
    stream::unfold((appends.fuse(), None), move |(mut appends, next)| async move {
        let mut append = match next {
            Some(append) => append,
            None => appends.next().await?,
        };
        let delay = if append.entries.is_empty() { delay() } else { Duration::ZERO };
        let until = Instant::now() + delay;
        while append.entries.is_empty() && !delay.is_zero() {
            match tokio::time::timeout_at(until, appends.next()).await {
                Ok(Some(next)) if supersedes(&next, &append) => append = next,
                Ok(next) => return Some((append, (appends, next))),
                Err(_) => break,
            }
        }
        Some((append, (appends, None)))
    })
}

/// Whether `append` makes the empty append `before` redundant.
fn supersedes(append: &Append, before: &Append) -> bool {
    append.prev_log_id == before.prev_log_id
        && (!append.entries.is_empty() || append.leader_commit > before.leader_commit)
}

#[cfg(test)]
pub(super) mod tests {
    use kvcore_storage::wal::Position;
    use openraft::impls::EntryPayload;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::types::{LeaderId, LogEntry, Vote, log_id};

    /// An append of `entries` entries that follow commit index `committed`.
    pub(crate) fn append(committed: u64, entries: u64) -> Append {
        let at = |index| log_id(Position { term: 1, index });
        let entry = |index| LogEntry { log_id: at(index), payload: EntryPayload::Blank };
        Append {
            vote: Vote { leader_id: LeaderId { term: 1, voted_for: 1 }, committed: true },
            prev_log_id: Some(at(committed)),
            entries: (committed + 1..=committed + entries).map(entry).collect(),
            leader_commit: Some(at(committed)),
        }
    }

    fn summary(append: Option<Append>) -> Option<(u64, usize)> {
        append.map(|append| (append.leader_commit.map_or(0, |id| id.index), append.entries.len()))
    }

    #[tokio::test(start_paused = true)]
    async fn the_commit_index_is_sent_with_the_next_entries_or_after_the_delay() {
        let (send, appends) = mpsc::unbounded_channel();
        let mut coalesced = Box::pin(coalesced(UnboundedReceiverStream::new(appends), || DELAY));
        send.send(append(1, 0)).unwrap();
        send.send(append(1, 2)).unwrap();
        send.send(append(3, 0)).unwrap();
        let started = Instant::now();
        assert_eq!(summary(coalesced.next().await), Some((1, 2)));
        assert_eq!(started.elapsed(), Duration::ZERO, "entries are not delayed");
        assert_eq!(summary(coalesced.next().await), Some((3, 0)));
        assert_eq!(started.elapsed(), DELAY);
        // A heartbeat is a stream of one request, and is not delayed.
        send.send(append(3, 0)).unwrap();
        drop(send);
        assert_eq!(summary(coalesced.next().await), Some((3, 0)));
        assert_eq!(started.elapsed(), DELAY);
        assert_eq!(summary(coalesced.next().await), None);
    }
}
