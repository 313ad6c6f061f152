//! Sends the leadership confirmations of all of a node's groups, with one `Confirm` in flight per nearby peer.
//!
//! A read joins the queue of each peer that it needs, so it uses only requests sent after it arrived. It completes on its
//! own group's majority. If enough peers have recently been fast, only those are asked at first, and the others
//! after [`HEDGE`]. So a slow peer delays the reads that can do without it by that much, once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::Pool;
use kvcore_rpc::message::{Confirm, Confirmed, LeaderTerm};
use kvcore_rpc::pacer::{InFlight, Pacer};
use kvcore_types::{NodeId, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Reads that may wait for one peer. Further ones do without it.
const QUEUE: usize = 16 * 1024;
/// How long a read waits for the fastest peers before it asks the others too.
const HEDGE: Duration = Duration::from_millis(4);
/// How long a measured round-trip time is used. After that, all voters are asked and measured.
const MEASUREMENT: Duration = Duration::from_secs(1);

/// Another voter's node, and the request for it.
pub(crate) type Voter = (NodeId, LeaderTerm);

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
    pacer: Pacer,
    /// When the last request was sent, if none has ended since.
    sent: Option<Instant>,
    /// When the last request ended, and how long it took. A failure or refusal counts as infinite.
    measured: Option<(Instant, Duration)>,
}

impl Queue {
    /// The expected round-trip time, if there is a recent measurement.
    fn round_trip(&self, now: Instant) -> Option<Duration> {
        let (_, took) = self.measured.filter(|(at, _)| now < *at + MEASUREMENT)?;
        Some(took.max(self.sent.map_or(Duration::ZERO, |sent| now - sent)))
    }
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

    /// Whether `needed` of the voters confirm. Fails within two timeouts and the hedge delay otherwise.
    pub(crate) async fn confirm(&self, mut voters: Vec<Voter>, needed: usize) -> bool {
        let (reached, mut confirmed) = oneshot::channel();
        let quorum = Arc::new(Mutex::new(Quorum { missing: needed, reached: Some(reached) }));
        let first = if self.rank(&mut voters, needed) { needed } else { voters.len() };
        let (first, others) = voters.split_at(first.min(voters.len()));
        self.ask(first, &quorum);
        if !others.is_empty() {
            if let Ok(confirmed) = tokio::time::timeout(HEDGE, &mut confirmed).await {
                return confirmed.is_ok();
            }
            self.ask(others, &quorum);
        }
        drop(quorum);
        confirmed.await.is_ok()
    }

    /// Sorts the voters by round-trip time. Returns whether all times are known, and the `needed` best are short.
    fn rank(&self, voters: &mut [Voter], needed: usize) -> bool {
        let peers = self.0.peers.lock();
        let now = Instant::now();
        let round_trip = |(node, _): &Voter| peers.get(node)?.round_trip(now);
        voters.sort_unstable_by_key(round_trip);
        // An unknown time sorts first.
        voters
            .iter()
            .take(needed)
            .all(|voter| round_trip(voter).is_some_and(|time| time <= HEDGE / 2))
    }

    fn ask(&self, voters: &[Voter], quorum: &Arc<Mutex<Quorum>>) {
        for &(node, leader) in voters {
            if self.enqueue(node, Read { leader, quorum: quorum.clone() }) {
                self.spawn_sender(node);
            }
        }
    }

    /// Returns whether the queue needs a task.
    fn enqueue(&self, node: NodeId, read: Read) -> bool {
        let mut peers = self.0.peers.lock();
        let queue = peers.entry(node).or_default();
        if queue.reads.len() >= QUEUE {
            return false;
        }
        queue.reads.push(read);
        !std::mem::replace(&mut queue.sending, true)
    }

    fn spawn_sender(&self, node: NodeId) {
        let restarts = self.0.pool.restarts();
        tokio::spawn(
            restarts.supervise("confirmer", self.clone(), move |confirmer| {
                Box::pin(confirmer.send(node))
            }),
        );
    }

    async fn send(&self, node: NodeId) {
        let pacer = self.0.peers.lock().entry(node).or_default().pacer.clone();
        loop {
            // Lets the other reads of the same packet join.
            tokio::task::yield_now().await;
            let Some(mut reads) = self.take(node) else { return };
            reads.retain(Read::is_waiting);
            if reads.is_empty() {
                continue;
            }
            let mut exchange = std::pin::pin!(self.timed_exchange(node, reads, pacer.begin()));
            tokio::select! {
                biased;
                () = &mut exchange => {}
                () = pacer.ready() => {
                    // Another task takes over the queue, and this one ends with its request.
                    self.spawn_sender(node);
                    return exchange.await;
                }
            }
        }
    }

    async fn timed_exchange(&self, node: NodeId, reads: Vec<Read>, in_flight: InFlight) {
        let sent = Instant::now();
        self.0.peers.lock().entry(node).or_default().sent = Some(sent);
        let all_confirmed = self.exchange(node, reads).await;
        if all_confirmed.is_ok() {
            in_flight.succeeded();
        }
        let mut peers = self.0.peers.lock();
        let now = Instant::now();
        let queue = peers.entry(node).or_default();
        let took = if matches!(all_confirmed, Ok(true)) { now - sent } else { Duration::MAX };
        queue.sent = None;
        queue.measured = Some((now, took));
    }

    /// The waiting reads, or `None` to end the task.
    fn take(&self, node: NodeId) -> Option<Vec<Read>> {
        let mut peers = self.0.peers.lock();
        let queue = peers.get_mut(&node)?;
        queue.sending = !queue.reads.is_empty();
        queue.sending.then(|| std::mem::take(&mut queue.reads))
    }

    /// Returns whether the peer confirmed every group.
    async fn exchange(&self, node: NodeId, mut reads: Vec<Read>) -> Result<bool> {
        reads.sort_unstable_by_key(|Read { leader, .. }| (leader.group, leader.to, leader.term));
        let by_group = || reads.chunk_by(|one, other| one.leader == other.leader);
        let groups = by_group().filter_map(|reads| Some(reads.first()?.leader)).collect();
        let response = self.0.pool.node(node).call(Confirm { groups }.into(), self.0.timeout);
        let Confirmed { groups } = response.await?.try_into()?;
        let confirmed = by_group().zip(&groups).filter(|(_, confirmed)| **confirmed);
        confirmed.flat_map(|(reads, _)| reads).for_each(Read::confirm);
        Ok(!groups.contains(&false))
    }
}
