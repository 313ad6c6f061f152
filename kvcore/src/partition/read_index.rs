//! The barrier before a linearizable read: one ReadIndex request serves all waiting reads.
//!
//! A read may only use a request that started after the read arrived, so reads that arrive while
//! one is in flight share the next. A follower gets the read index from the leader and waits until
//! it has applied up to that index (Ongaro's thesis, section 6.4).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::raft::Group;
use crate::rpc::{Pool, message};
use crate::types::{Error, Kind, Result};

/// How long a replica that does not lead tries to be as far as the one that does: it asks, and catches up. One that
/// needs longer has the leader itself answer, which is much nearer then.
const ASK: Duration = Duration::from_millis(500);
/// How long a proof may take. It ends when the state here is as far as the log, which may be never where another one leads
/// by now; and all reads that come later wait behind it.
const PROVE: Duration = Duration::from_secs(2);
/// Reads that may wait; beyond that the caller is told to come later.
const QUEUE: usize = 16 * 1024;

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
    proving: bool,
    waiting: Vec<oneshot::Sender<Result<u64>>>,
}

impl Barrier {
    pub(super) fn new(group: Group, pool: Pool, limit_doublings: u32) -> Barrier {
        Barrier { group, pool, limit: QUEUE << limit_doublings, state: Arc::default() }
    }

    /// Returns when a read may go to the engine: everything up to the place that is returned is applied here.
    ///
    /// # Errors
    /// `Overloaded` if too many wait; else as [`Group::read_index`].
    pub(super) async fn pass(&self) -> Result<u64> {
        let (tell, proven) = oneshot::channel();
        let begin = {
            let mut state = self.state.lock();
            if state.waiting.len() >= self.limit {
                return Err(Error::new(
                    Kind::Overloaded,
                    "the partition has too many reads waiting; retry later",
                )
                .with("limit", self.limit));
            }
            state.waiting.push(tell);
            !std::mem::replace(&mut state.proving, true)
        };
        if begin {
            tokio::spawn(self.clone().prove());
        }
        proven.await.unwrap_or_else(|_| {
            Err(Error::new(Kind::Unavailable, "the replica stopped with the read in flight"))
        })
    }

    /// Proves for all that wait, until nobody does.
    async fn prove(self) {
        loop {
            let mut waiting = {
                let mut state = self.state.lock();
                if state.waiting.is_empty() {
                    state.proving = false;
                    return;
                }
                std::mem::take(&mut state.waiting)
            };
            let proof = match self.group.leads() {
                true => tokio::time::timeout(PROVE, self.group.read_index())
                    .await
                    .unwrap_or_else(|_| Err(self.unproven())),
                false => self.ask().await,
            };
            if proof.is_err() {
                // Whoever has come meanwhile need not find out for himself.
                waiting.append(&mut self.state.lock().waiting);
            }
            for tell in waiting {
                let proof = match &proof {
                    Ok(index) => Ok(*index),
                    Err(error) => Err(error.again()),
                };
                // Whoever gave up waiting does not need it.
                drop(tell.send(proof));
            }
        }
    }

    fn unproven(&self) -> Error {
        Error::new(Kind::Unavailable, "timed out waiting to apply up to the read index")
            .with("group", self.group.tag().group)
    }

    /// Asks the leader, and catches up with it.
    async fn ask(&self) -> Result<u64> {
        let group = self.group.tag().group;
        let (leader, node) = self
            .group
            .leader()
            .ok_or_else(|| Error::no_leader("the partition has no leader").with("group", group))?;
        let deadline = Instant::now() + ASK;
        let ask = message::ReadIndex { group: group.number(), to: leader.0 };
        let answer = self.pool.node(node).call(ask.into(), ASK).await.map_err(in_vain)?;
        let message::ReadIndexed { index } = answer.try_into()?;
        let left = deadline.saturating_duration_since(Instant::now());
        self.group.applied(index, left).await?;
        Ok(index)
    }
}

/// What a caller hears when the leader does not say how far it is. A read changes nothing, so nothing is left open by
/// it; and if this node was removed a moment ago, or is about to end, any other one will serve.
fn in_vain(error: Error) -> Error {
    match error.kind() {
        Kind::Timeout | Kind::PermissionDenied | Kind::Closed => error.into_kind(Kind::Unavailable),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_in_vain_is_one_that_others_may_serve() {
        for kind in [Kind::Timeout, Kind::PermissionDenied, Kind::Closed] {
            assert_eq!(in_vain(Error::new(kind, "the leader says no")).kind(), Kind::Unavailable);
        }
        assert_eq!(in_vain(Error::new(Kind::Overloaded, "too much")).kind(), Kind::Overloaded);
    }
}
