//! The barrier before a linearizable read: one ReadIndex request serves all waiting reads.
//!
//! A read may only use a request that started after the read arrived, so reads that arrive while
//! one is in flight share the next. A follower gets the read index from the leader and waits until
//! it has applied up to that index (Ongaro's thesis, section 6.4).

use std::sync::Arc;
use std::time::Duration;

use kvcore_raft::Group;
use kvcore_rpc::{Pool, message};
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// A follower's timeout for getting the read index and applying up to it. After that, the leader serves the read.
const FOLLOWER_TIMEOUT: Duration = Duration::from_millis(500);
/// The leader's ReadIndex timeout. A deposed leader may never apply up to the index, which would block later reads.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of waiting reads.
const MAX_WAITING: usize = 16 * 1024;

/// The barrier of one replica. Cheap to clone.
#[derive(Clone)]
pub(super) struct Barrier {
    group: Group,
    pool: Pool,
    limit: usize,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    in_flight: bool,
    waiting: Vec<oneshot::Sender<Result<u64>>>,
}

impl Barrier {
    /// The limit on waiting reads is multiplied by `2^limit_doublings`.
    pub(super) fn new(group: Group, pool: Pool, limit_doublings: u32) -> Barrier {
        Barrier { group, pool, limit: MAX_WAITING << limit_doublings, state: Arc::default() }
    }

    /// Waits until a read may proceed. Returns the read index, which has been applied here.
    ///
    /// # Errors
    /// `Overloaded` if too many wait; else as [`Group::read_index`].
    pub(super) async fn wait(&self) -> Result<u64> {
        let (sender, receiver) = oneshot::channel();
        let begin = {
            let mut state = self.state.lock();
            if state.waiting.len() >= self.limit {
                return Err(Error::new(
                    Kind::Overloaded,
                    "the partition has too many reads waiting; retry later",
                )
                .with("limit", self.limit));
            }
            state.waiting.push(sender);
            !std::mem::replace(&mut state.in_flight, true)
        };
        if begin {
            // The rounds have their own task, so that cancelling this read does not fail the others that share them.
            tokio::spawn(self.clone().run_rounds());
        }
        receiver.await.unwrap_or_else(|_| {
            Err(Error::new(Kind::Unavailable, "the replica stopped with the read in flight"))
        })
    }

    /// Runs ReadIndex rounds until no read is waiting.
    async fn run_rounds(self) {
        let _panic = self.group.panic_guard();
        loop {
            let mut waiting = {
                let mut state = self.state.lock();
                if state.waiting.is_empty() {
                    state.in_flight = false;
                    return;
                }
                std::mem::take(&mut state.waiting)
            };
            let result = match self.group.leads() {
                true => tokio::time::timeout(LEADER_TIMEOUT, self.group.read_index())
                    .await
                    .unwrap_or_else(|_| Err(self.timeout_error())),
                false => self.request_from_leader().await,
            };
            if result.is_err() {
                // Also fail the reads that arrived meanwhile.
                waiting.append(&mut self.state.lock().waiting);
            }
            for sender in waiting {
                // The read may have been cancelled.
                drop(sender.send(result.as_ref().copied().map_err(Error::duplicate)));
            }
        }
    }

    fn timeout_error(&self) -> Error {
        Error::new(Kind::Unavailable, "timed out waiting to apply up to the read index")
            .with("group", self.group.tag().group)
    }

    /// Gets the read index from the leader and waits to apply it.
    async fn request_from_leader(&self) -> Result<u64> {
        let group = self.group.tag().group;
        let (leader, node) = self
            .group
            .leader()
            .ok_or_else(|| Error::no_leader("the partition has no leader").with("group", group))?;
        let deadline = Instant::now() + FOLLOWER_TIMEOUT;
        let request = message::ReadIndex { group: group.number(), to: leader.0 };
        let response = self
            .pool
            .node(node)
            .call(request.into(), FOLLOWER_TIMEOUT)
            .await
            .map_err(into_retryable)?;
        let message::ReadIndexed { index } = response.try_into()?;
        let left = deadline.saturating_duration_since(Instant::now());
        self.group.applied(index, left).await?;
        Ok(index)
    }
}

/// Makes a failed ReadIndex request retryable. A read has no side effects, and if this node was just removed or is
/// shutting down, another can serve it.
fn into_retryable(error: Error) -> Error {
    match error.kind() {
        Kind::Timeout | Kind::PermissionDenied | Kind::Closed => error.into_kind(Kind::Unavailable),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_index_failures_are_retryable() {
        for kind in [Kind::Timeout, Kind::PermissionDenied, Kind::Closed] {
            assert_eq!(into_retryable(Error::new(kind, "failed")).kind(), Kind::Unavailable);
        }
        assert_eq!(into_retryable(Error::new(Kind::Overloaded, "busy")).kind(), Kind::Overloaded);
    }
}
