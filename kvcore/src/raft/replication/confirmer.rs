//! Sends the leadership confirmations of all of a node's groups, with one `Confirm` in flight per peer.
//!
//! A read joins the queue of each peer that it needs, so it uses only requests sent after it arrived. It completes on its
//! own group's majority, so a slow peer delays only reads that cannot do without it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::rpc::Pool;
use crate::rpc::message::{Confirm, Confirmed, LeaderTerm};
use crate::types::{Kind, NodeId, Result};

/// Reads that may wait for one peer. Further ones do without it.
const QUEUE: usize = 16 * 1024;
/// How long a peer of a version without `Confirm` is not asked again.
const UNSUPPORTED: Duration = Duration::from_secs(10);

/// The confirmations of one node. Cheap to clone.
#[derive(Clone)]
pub struct Confirmer(Arc<Inner>);

struct Inner {
    pool: Pool,
    timeout: Duration,
    peers: Mutex<BTreeMap<NodeId, Queue>>,
}

#[derive(Default)]
struct Queue {
    reads: Vec<Read>,
    /// Whether a task sends for this queue. It ends when the queue is empty.
    sending: bool,
    unsupported_until: Option<Instant>,
}

struct Read {
    leader: LeaderTerm,
    quorum: Arc<Mutex<Quorum>>,
}

/// Dropped with the last peer's answer, which tells the reader if there was no majority.
struct Quorum {
    missing: usize,
    reached: Option<oneshot::Sender<()>>,
}

impl Read {
    fn is_waiting(&self) -> bool {
        self.quorum.lock().reached.as_ref().is_some_and(|reached| !reached.is_closed())
    }

    fn confirm(&self) {
        let mut quorum = self.quorum.lock();
        quorum.missing = quorum.missing.saturating_sub(1);
        if quorum.missing == 0
            && let Some(reached) = quorum.reached.take()
        {
            // The reader may have given up.
            reached.send(()).unwrap_or(());
        }
    }
}

impl Confirmer {
    /// A confirmer whose calls have this timeout.
    pub fn new(pool: Pool, timeout: Duration) -> Confirmer {
        Confirmer(Arc::new(Inner { pool, timeout, peers: Mutex::default() }))
    }

    /// Asks the voters. The result arrives when `needed` of them have confirmed, and fails within two timeouts otherwise.
    /// To be called inside the runtime.
    pub(crate) fn ask(
        &self,
        voters: impl Iterator<Item = (NodeId, LeaderTerm)>,
        needed: usize,
    ) -> oneshot::Receiver<()> {
        let (reached, confirmed) = oneshot::channel();
        let quorum = Arc::new(Mutex::new(Quorum { missing: needed, reached: Some(reached) }));
        for (node, leader) in voters {
            if self.enqueue(node, Read { leader, quorum: quorum.clone() }) {
                tokio::spawn(self.clone().send(node));
            }
        }
        confirmed
    }

    /// Returns whether the queue needs a task.
    fn enqueue(&self, node: NodeId, read: Read) -> bool {
        let mut peers = self.0.peers.lock();
        let queue = peers.entry(node).or_default();
        let unsupported = queue.unsupported_until.is_some_and(|until| Instant::now() < until);
        if unsupported || queue.reads.len() >= QUEUE {
            return false;
        }
        queue.reads.push(read);
        !std::mem::replace(&mut queue.sending, true)
    }

    async fn send(self, node: NodeId) {
        loop {
            // Lets the other reads of the same packet join.
            tokio::task::yield_now().await;
            let Some(mut reads) = self.take(node) else { return };
            reads.retain(Read::is_waiting);
            if reads.is_empty() {
                continue;
            }
            if let Err(error) = self.exchange(node, reads).await
                && error.kind() == Kind::Unsupported
            {
                let until = Some(Instant::now() + UNSUPPORTED);
                self.0.peers.lock().entry(node).or_default().unsupported_until = until;
            }
        }
    }

    /// The waiting reads, or `None` to end the task.
    fn take(&self, node: NodeId) -> Option<Vec<Read>> {
        let mut peers = self.0.peers.lock();
        let queue = peers.get_mut(&node)?;
        queue.sending = !queue.reads.is_empty();
        queue.sending.then(|| std::mem::take(&mut queue.reads))
    }

    async fn exchange(&self, node: NodeId, mut reads: Vec<Read>) -> Result<()> {
        reads.sort_unstable_by_key(|Read { leader, .. }| (leader.group, leader.to, leader.term));
        let by_group = || reads.chunk_by(|one, other| one.leader == other.leader);
        let groups = by_group().filter_map(|reads| Some(reads.first()?.leader)).collect();
        let answer = self.0.pool.node(node).call(Confirm { groups }.into(), self.0.timeout);
        let Confirmed { groups } = answer.await?.try_into()?;
        let confirmed = by_group().zip(groups).filter(|(_, confirmed)| *confirmed);
        confirmed.flat_map(|(reads, _)| reads).for_each(Read::confirm);
        Ok(())
    }
}
