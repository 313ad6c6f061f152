//! Lease reads at a follower: acquires and renews its read lease for as long as it has reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kvcore_raft::{Group, ValidReadLease};
use kvcore_rpc::{Pool, message};
use kvcore_types::{Clock, Error, Kind, Result, key_hash};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::demand::{Demand, LEASE_IDLE};
use super::elapsed::micros;
use super::entry::changed_keys;
use super::received_keys::ReceivedKeys;

/// How long a read waits for entries to commit before falling back to the leader.
const APPLY_TIMEOUT: Duration = Duration::from_millis(20);
/// A later grant would have expired.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(100);
/// More than the leader's clock advances during a lease.
const EXPIRY_MARGIN: Duration = Duration::from_secs(1);

/// The local reads of one replica.
pub struct LocalReads {
    holder: Arc<Holder>,
    /// The task that renews; `None` once the replica is stopping.
    task: Mutex<Option<JoinSet<()>>>,
    demand: Mutex<Demand>,
    /// The last index for which a read timed out. Later reads do not wait for it.
    stalled: AtomicU64,
}

struct Holder {
    group: Group,
    pool: Pool,
    clock: Arc<dyn Clock>,
    received: Arc<ReceivedKeys>,
    /// Whether there was a read since the last renewal.
    used: AtomicBool,
    renewing: AtomicBool,
}

impl LocalReads {
    pub(super) fn new(group: Group, pool: Pool, clock: Arc<dyn Clock>) -> LocalReads {
        let (used, renewing) = Default::default();
        let received = ReceivedKeys::new(changed_keys);
        LocalReads {
            holder: Arc::new(Holder { group, pool, clock, received, used, renewing }),
            task: Mutex::new(Some(JoinSet::new())),
            demand: Mutex::default(),
            stalled: AtomicU64::default(),
        }
    }

    /// Records a read at this follower, and requests a lease in the background if reads continue. Returns whether it has one now.
    pub fn request(&self) -> bool {
        let Holder { used, renewing, clock, .. } = &*self.holder;
        // Loads first, so that concurrent readers do not write to the same cache line.
        if !used.load(Ordering::Relaxed) {
            used.store(true, Ordering::Relaxed);
        }
        if !renewing.load(Ordering::Relaxed)
            && self.demand.lock().record(clock.monotonic())
            && let Some(task) = &mut *self.task.lock()
            && !renewing.swap(true, Ordering::Relaxed)
        {
            *task = JoinSet::new();
            task.spawn(self.holder.clone().renew());
        }
        self.has_lease()
    }

    pub fn has_lease(&self) -> bool {
        self.lease().is_some()
    }

    fn lease(&self) -> Option<ValidReadLease> {
        let Holder { group, clock, renewing, .. } = &*self.holder;
        renewing.load(Ordering::Relaxed).then(|| group.read_lease().valid_at(clock.monotonic()))?
    }

    /// With a lease, waits until every change of the keys that was committed before the call is applied here; without keys,
    /// every change. Returns whether it has a lease.
    ///
    /// # Errors
    /// `Unavailable` on timeout; the leader should then serve the read.
    pub(super) async fn catch_up(&self, keys: &[&[u8]]) -> Result<bool> {
        let Some(lease) = self.lease() else { return Ok(false) };
        let group = &self.holder.group;
        if group.has_applied(lease.index) {
            return Ok(true);
        }
        let index = self.holder.received.index_for(lease, keys.iter().map(|key| key_hash(key)));
        if !group.has_applied(index) {
            if self.stalled.load(Ordering::Relaxed) == index {
                return Err(Error::new(Kind::Unavailable, "the replica is waiting for a commit"));
            }
            let applied = group.applied(index, APPLY_TIMEOUT).await;
            applied.inspect_err(|_| self.stalled.store(index, Ordering::Relaxed))?;
        }
        Ok(true)
    }

    /// An upper bound of the leader's elapsed time, while there is a lease.
    pub(super) fn elapsed_bound(&self) -> Option<u64> {
        Some(self.lease()?.elapsed_us.saturating_add(micros(EXPIRY_MARGIN)))
    }

    /// Stops local reads permanently.
    pub(super) async fn stop(&self) {
        let task = self.task.lock().take();
        task.unwrap_or_default().shutdown().await;
        self.holder.group.read_lease().revoke();
    }

    /// Stops, and notifies the leader so that writes need not wait for the lease to expire. The node must still be
    /// serving requests.
    pub async fn release(&self) {
        self.stop().await;
        if self.holder.renewing.load(Ordering::Relaxed) {
            drop(self.holder.call_leader(true).await);
        }
    }
}

impl Holder {
    async fn renew(self: Arc<Self>) {
        let _panic = self.group.panic_guard();
        let mut last_read = Instant::now();
        self.group.read_lease().set_observer(Some(self.received.clone()));
        while last_read.elapsed() < LEASE_IDLE && !self.group.leads() {
            let requested_at = Instant::now();
            let accept = self.group.read_lease().request(self.clock.monotonic());
            let pause = match self.call_leader(false).await {
                Ok(lease) => {
                    accept(&lease);
                    Duration::from_micros(lease.duration_us.into()) / 3
                }
                Err(error) => {
                    tracing::debug!(group = %self.group.tag().group, %error, "no read lease");
                    RETRY
                }
            };
            tokio::time::sleep_until(requested_at + pause).await;
            if self.used.swap(false, Ordering::Relaxed) {
                last_read = Instant::now();
            }
        }
        drop(self.call_leader(true).await);
        self.group.read_lease().set_observer(None);
        self.received.clear();
        self.renewing.store(false, Ordering::Relaxed);
    }

    async fn call_leader(&self, release: bool) -> Result<message::ReadLease> {
        let tag = self.group.tag();
        let leader = self.group.leader();
        let (leader, node) = leader
            .filter(|(leader, _)| *leader != tag.replica && self.group.votes())
            .ok_or_else(|| Error::no_leader("the replica is not a voting follower"))?;
        let group = tag.group.number();
        let holder = tag.replica.0;
        let request = message::AskReadLease { group, to: leader.0, holder, release };
        self.pool.node(node).call(request.into(), REQUEST_TIMEOUT).await?.try_into()
    }
}
