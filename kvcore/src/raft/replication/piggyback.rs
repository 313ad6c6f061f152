//! Briefly delays a commit-only AppendEntries so that the next append can carry the commit index.
//!
//! openraft announces each commit immediately, in an empty append if there is no new entry. With
//! sequential writes that is every second append, and it costs as much as one with entries.
//! Follower reads are not delayed: the follower learns the commit index from the ReadIndex round.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use crate::raft::types::Consensus;
use crate::types::GroupId;

type Append = AppendEntriesRequest<Consensus>;

/// How long it waits. The others lie behind for as much longer when writes end.
const MOMENT: Duration = Duration::from_millis(10);

/// How long the appends of a group wait for company. All nodes go by the map of the cluster: who lies behind
/// there asks the wrong ones.
pub(crate) fn moment(group: GroupId) -> Duration {
    match group {
        GroupId::Metadata => Duration::ZERO,
        GroupId::Partition(_) => MOMENT,
    }
}

/// The appends, without those whose news the next one has as well, if that comes within a moment.
pub(crate) fn joined(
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
                Ok(Some(next)) if says_more(&next, &append) => append = next,
                Ok(next) => return Some((append, (appends, next))),
                Err(_) => break,
            }
        }
        Some((append, (appends, None)))
    })
}

/// Whether whoever hears this append need not hear the one before it, which has no entries.
fn says_more(append: &Append, before: &Append) -> bool {
    append.prev_log_id == before.prev_log_id
        && (!append.entries.is_empty() || append.leader_commit > before.leader_commit)
}

#[cfg(test)]
mod tests {
    use openraft::impls::EntryPayload;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::raft::types::{LeaderId, LogEntry, Vote, log_id};
    use crate::wal::Position;

    /// The append that says that the log is committed up to there, with so many entries behind it.
    fn append(committed: u64, entries: u64) -> Append {
        let at = |index| log_id(Position { term: 1, index });
        let entry = |index| LogEntry { log_id: at(index), payload: EntryPayload::Blank };
        Append {
            vote: Vote { leader_id: LeaderId { term: 1, voted_for: 1 }, committed: true },
            prev_log_id: Some(at(committed)),
            entries: (committed + 1..=committed + entries).map(entry).collect(),
            leader_commit: Some(at(committed)),
        }
    }

    fn said(append: Option<Append>) -> Option<(u64, usize)> {
        append.map(|append| (append.leader_commit.map_or(0, |id| id.index), append.entries.len()))
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_committed_is_said_with_the_next_entries_or_a_moment_later() {
        let (send, appends) = mpsc::unbounded_channel();
        let mut joined = Box::pin(joined(UnboundedReceiverStream::new(appends), || MOMENT));
        send.send(append(1, 0)).unwrap();
        send.send(append(1, 2)).unwrap();
        send.send(append(3, 0)).unwrap();
        let begun = Instant::now();
        assert_eq!(said(joined.next().await), Some((1, 2)));
        assert_eq!(begun.elapsed(), Duration::ZERO, "entries wait for nothing");
        assert_eq!(said(joined.next().await), Some((3, 0)));
        assert_eq!(begun.elapsed(), MOMENT);
        // A sign of life is alone in its stream.
        send.send(append(3, 0)).unwrap();
        drop(send);
        assert_eq!(said(joined.next().await), Some((3, 0)));
        assert_eq!(begun.elapsed(), MOMENT);
        assert_eq!(said(joined.next().await), None);
    }
}
