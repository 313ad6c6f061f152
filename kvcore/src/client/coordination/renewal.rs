//! Renews a lease, a lock or the claim of a job in the background, and tells its holder when it may be lost.
//!
//! The holder counts each TTL from before it sent the request, so its deadline comes before the cluster's. A lock is given
//! up once that deadline has passed. A lease is renewed for as long as the cluster has it, so that its keys survive a
//! failover that takes longer than its TTL.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::client::misuse::Misuse;
use crate::client::operations::Client;
use crate::client::queues::end::{Claim, claim_lost};
use crate::types::consumer::JobOutcome;
use crate::types::expiry::{Fence, LeaseId};
use crate::types::{Error, Kind, Result, limits};

/// The share of a TTL that the holder relies on. The rest allows for clock drift.
const RELIABLE: f64 = 0.99;
/// The pause after a failed renewal.
const PAUSE: Duration = Duration::from_millis(20);
/// The longest that one renewal in the background takes.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest that a release in the background is retried.
const LONGEST_RELEASE: Duration = Duration::from_secs(60);
/// Timers stop while the machine is suspended, so none waits longer than this before it looks at the clock.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// What is held.
pub(in crate::client) enum Renewed {
    Lease(LeaseId),
    Lock(Fence),
    /// With the delay after a failure.
    Job(Claim, Duration),
}

/// Who renews it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// A background task.
    Automatic,
    /// The holder.
    Manual,
}

impl Renewal {
    /// The value of a `manual_renewal` option.
    pub fn manual_if(manual: bool) -> Renewal {
        if manual { Renewal::Manual } else { Renewal::Automatic }
    }

    /// Whether acquiring took so long that it must be renewed first. A manual holder counts on nearly the whole TTL.
    pub(in crate::client) fn is_due_at_start(self, ttl: Duration, age: Duration) -> bool {
        age > if self == Renewal::Manual { ttl / 10 } else { ttl / 2 }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Held,
    /// A call of the holder is releasing it.
    Releasing,
    /// The background task has to release it.
    Abandoned,
    Ended,
}

/// The holder's handle. Dropping it releases what it holds, in the background.
pub struct Holder {
    shared: Arc<Shared>,
    entered: AtomicBool,
}

struct Shared {
    client: Client,
    what: Renewed,
    ttl: Duration,
    /// When the last confirmed request was sent, on the clock that counts during suspend.
    confirmed: Mutex<Duration>,
    lost: watch::Sender<bool>,
    stage: watch::Sender<Stage>,
    /// For a lock or job: whether the program has received it.
    delivered: AtomicBool,
    /// Whether the background task has stopped renewing it.
    stopped: AtomicBool,
    /// Whether its client was closed while it was held.
    held_at_close: AtomicBool,
    /// For a job: the outcome that its consumer has last asked for, with the delay if that is not the backoff.
    outcome: Mutex<Option<(JobOutcome, Option<Duration>)>>,
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.shared.advance(Stage::Held, Stage::Abandoned);
    }
}

/// Leaves a release that fails or is cancelled to the background task.
struct Releasing(Arc<Shared>);

impl Drop for Releasing {
    fn drop(&mut self) {
        self.0.advance(Stage::Releasing, Stage::Abandoned);
    }
}

/// Reports the loss when renewal ends for any reason.
struct Renewing(Arc<Shared>);

impl Drop for Renewing {
    fn drop(&mut self) {
        self.0.lost.send_replace(true);
    }
}

impl Shared {
    fn advance(&self, from: Stage, to: Stage) {
        self.stage.send_if_modified(|stage| {
            let applies = *stage == from;
            if applies {
                *stage = to;
            }
            applies
        });
    }

    fn is_undelivered(&self) -> bool {
        !matches!(self.what, Renewed::Lease(_)) && !self.delivered.load(Ordering::Acquire)
    }

    fn is_lock(&self) -> bool {
        matches!(self.what, Renewed::Lock(_))
    }

    /// Renews it once. False if it is gone.
    async fn renew_once(&self, timeout: Duration) -> Result<bool> {
        let sent = self.client.seam.clock.monotonic();
        let renewed = match &self.what {
            Renewed::Job(claim, _) => self.client.renew_claim(claim, self.ttl, timeout).await,
            Renewed::Lease(lease) => self.client.renew_lease(*lease, timeout).await.map(drop),
            Renewed::Lock(Fence { key, token }) => self
                .client
                .set_ttl(key.clone(), Some(self.ttl), Some(*token), timeout)
                .await
                .map(drop),
        };
        match renewed {
            Ok(()) => {
                // A gap between two confirmations counts as a loss even if nobody has asked during it.
                self.remaining();
                let mut confirmed = self.confirmed.lock();
                *confirmed = sent.max(*confirmed);
                Ok(true)
            }
            Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Conflict) => {
                self.lost.send_replace(true);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    fn age(&self) -> Duration {
        self.client.seam.clock.monotonic().saturating_sub(*self.confirmed.lock())
    }

    /// How long it is certainly still held. Once zero, it stays zero.
    fn remaining(&self) -> Duration {
        let remaining = self.ttl.mul_f64(RELIABLE).saturating_sub(self.age());
        if remaining.is_zero() {
            self.lost.send_if_modified(|lost| !std::mem::replace(lost, true));
        }
        if *self.lost.borrow() { Duration::ZERO } else { remaining }
    }

    /// Renews until it is gone, or is a lock or claim that may be lost.
    async fn renew(&self) {
        loop {
            while let Some(left) =
                (self.ttl / 3).checked_sub(self.age()).filter(|left| !left.is_zero())
            {
                tokio::time::sleep(left.min(LONGEST_SLEEP)).await;
            }
            if self.stopped.load(Ordering::Relaxed) {
                return std::future::pending().await;
            }
            if !matches!(self.what, Renewed::Lease(_)) && self.remaining().is_zero() {
                return;
            }
            let timeout = TIMEOUT.min(self.ttl / 2);
            match self.renew_once(timeout).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    tracing::debug!(%error, "a renewal failed");
                    tokio::time::sleep(if error.kind().retryable() { PAUSE } else { timeout / 4 })
                        .await;
                }
            }
        }
    }

    async fn release(&self, timeout: Duration) -> Result<bool> {
        match &self.what {
            Renewed::Job(claim, backoff) => {
                // The program can still take a job whose claim was only lost, so that attempt counts.
                let unused = self.is_undelivered() && *self.stage.borrow() == Stage::Abandoned;
                let default =
                    if unused { JobOutcome::Released } else { JobOutcome::Failed(String::new()) };
                let (outcome, delay) = self.outcome.lock().clone().unwrap_or((default, None));
                match self.client.end_job(claim, &outcome, delay.unwrap_or(*backoff), timeout).await
                {
                    Err(error) if error.kind() == Kind::Conflict => Ok(false),
                    ended => ended.map(|()| true),
                }
            }
            Renewed::Lease(lease) => self.client.revoke_lease(*lease, timeout).await.map(|()| true),
            Renewed::Lock(Fence { key, token }) => {
                match self.client.delete(key.clone(), Some(*token), timeout).await {
                    Err(error) if error.kind() == Kind::Conflict => Ok(false),
                    deleted => deleted,
                }
            }
        }
    }
}

impl Holder {
    /// Starts holding what was confirmed to a request that was sent at `sent`.
    pub(in crate::client) fn start(
        client: &Client,
        what: Renewed,
        ttl: Duration,
        renewal: Renewal,
        sent: Duration,
    ) -> Holder {
        let (confirmed, lost) = (Mutex::new(sent), watch::Sender::new(false));
        let shared = Arc::new(Shared {
            client: client.clone(),
            what,
            ttl,
            confirmed,
            lost,
            stage: watch::Sender::new(Stage::Held),
            delivered: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            held_at_close: AtomicBool::new(false),
            outcome: Mutex::default(),
        });
        let renewing = Renewing(shared.clone());
        let (mut stage, mut closing) =
            (shared.stage.subscribe(), client.background.closing.subscribe());
        let task = async move {
            let shared = renewing.0.clone();
            let mut left_held = false;
            tokio::select! {
                biased;
                _ = stage.changed() => {}
                _ = closing.wait_for(|closing| *closing) => {
                    // What the program has expires: its holder may still be working, and a lease's keys outlast a restart.
                    let expires = !shared.is_undelivered();
                    shared.held_at_close.store(true, Ordering::Release);
                    shared.advance(Stage::Held, if expires { Stage::Ended } else { Stage::Abandoned });
                    left_held = expires && shared.is_lock() && !shared.remaining().is_zero();
                }
                () = shared.renew(), if renewal == Renewal::Automatic => {}
            }
            drop(renewing);
            if left_held {
                Misuse::ClosedWithLock.warn_async().await;
            }
            let settled = stage.wait_for(|stage| *stage != Stage::Releasing);
            if settled.await.is_ok_and(|stage| *stage != Stage::Ended) {
                // If this fails, it expires.
                drop(shared.release(ttl.clamp(TIMEOUT, LONGEST_RELEASE)).await);
            }
        };
        client.background.spawn_releasing(task.boxed());
        Holder { shared, entered: AtomicBool::new(false) }
    }

    /// Notes that the program has received it. Until then closing releases it, and a job uses up no attempt.
    pub fn mark_delivered(&self) {
        self.shared.delivered.store(true, Ordering::Release);
    }

    /// Undoes [`mark_delivered`](Holder::mark_delivered).
    pub fn mark_undelivered(&self) {
        self.shared.delivered.store(false, Ordering::Release);
    }

    pub(in crate::client) fn is_undelivered(&self) -> bool {
        self.shared.is_undelivered()
    }

    /// Leaves renewal to the holder from now on.
    pub(in crate::client) fn stop_renewing(&self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
    }

    /// As [`release`](Holder::release), for a job whose attempt has this outcome. Fails with `Conflict` if the claim is lost.
    pub fn finish(
        &self,
        outcome: JobOutcome,
        timeout: Duration,
    ) -> impl Future<Output = Result<()>> + use<> {
        self.shared.outcome.lock().get_or_insert((outcome, None));
        self.release(timeout).map(|held| if held? { Ok(()) } else { Err(claim_lost()) })
    }

    /// Notes a call that ends a job's attempt. If a retry or release fails, the job's block or worker then repeats it instead
    /// of acknowledging.
    pub fn note_outcome(&self, outcome: &JobOutcome, delay: Option<Duration>) {
        if delay.is_none_or(|delay| delay <= limits::LONGEST_TTL) {
            *self.shared.outcome.lock() =
                (*outcome != JobOutcome::Done).then(|| (outcome.clone(), delay));
        }
    }

    pub(in crate::client) fn outcome(&self) -> Option<(JobOutcome, Option<Duration>)> {
        self.shared.outcome.lock().clone()
    }

    /// Marks the start of a block that releases it at its end. False if it was released, or another block has started.
    pub fn enter(&self) -> bool {
        !self.entered.swap(true, Ordering::Relaxed)
    }

    /// Restarts the TTL. The future fails with `Conflict` for a lock, or `NotFound` for a lease, that may be lost.
    pub fn renew(&self, timeout: Duration) -> impl Future<Output = Result<()>> + use<> {
        let shared = self.shared.clone();
        async move {
            let held = || !shared.remaining().is_zero();
            if held() && shared.renew_once(timeout).await? && held() {
                return Ok(());
            }
            let error = match &shared.what {
                Renewed::Job(..) => claim_lost(),
                Renewed::Lock(fence) => {
                    let message = "the lock was released, deleted or not renewed within its TTL; acquire it again";
                    Error::new(Kind::Conflict, message).with("lock", fence.key.escape_ascii())
                }
                Renewed::Lease(_) => {
                    let message =
                        "the lease was revoked or not renewed within its TTL; create a new one";
                    Error::new(Kind::NotFound, message)
                }
            };
            Err(error.with("ttl_ms", shared.ttl.as_millis()))
        }
    }

    /// Whether it may have been lost, or has been released.
    pub fn is_lost(&self) -> bool {
        self.shared.remaining().is_zero()
    }

    /// Whether no renewal was confirmed for a whole TTL.
    pub(in crate::client) fn is_overdue(&self) -> bool {
        self.shared.age() >= self.shared.ttl.mul_f64(RELIABLE)
    }

    /// Completes when [`is_lost`](Holder::is_lost) becomes true. It does not keep the holder alive.
    pub fn lost(&self) -> impl Future<Output = ()> + use<> {
        let shared = self.shared.clone();
        async move {
            let mut lost = shared.lost.subscribe();
            while let Some(remaining) = Some(shared.remaining()).filter(|left| !left.is_zero()) {
                drop(tokio::time::timeout(remaining.min(LONGEST_SLEEP), lost.changed()).await);
            }
        }
    }

    /// Stops renewing at once. The future releases it, and returns whether a lock was still held. If it fails or is
    /// dropped, the release continues in the background.
    pub fn release(&self, timeout: Duration) -> impl Future<Output = Result<bool>> + use<> {
        self.shared.advance(Stage::Held, Stage::Releasing);
        self.shared.lost.send_replace(true);
        self.entered.store(true, Ordering::Relaxed);
        let releasing = Releasing(self.shared.clone());
        async move {
            let held = releasing.0.release(timeout).await?;
            releasing.0.stage.send_replace(Stage::Ended);
            Ok(held)
        }
    }

    /// Stops renewing without releasing, for a caller that renews or has ended it. Returns how long it is certainly still held.
    pub fn detach(&self) -> Duration {
        let remaining = self.shared.remaining();
        self.shared.stage.send_replace(Stage::Ended);
        self.shared.lost.send_replace(true);
        remaining
    }

    /// As [`has_ended`](Holder::has_ended), but false if closing the client has left it to expire.
    pub(in crate::client) fn was_ended_by_holder(&self) -> bool {
        self.has_ended() && !self.shared.held_at_close.load(Ordering::Acquire)
    }

    /// Whether nothing is left to release.
    pub fn has_ended(&self) -> bool {
        *self.shared.stage.borrow() == Stage::Ended
    }
}
