//! Renews a lease, lock or job claim in the background, and notifies its holder when it may be lost.
//!
//! The holder counts each TTL from before it sent the request, so its deadline comes before the cluster's. A lock is given
//! up once that deadline has passed. A lease is renewed for as long as the cluster has it, so that its keys survive a
//! failover that takes longer than its TTL.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_types::consumer::JobOutcome;
use kvcore_types::expiry::{Fence, LeaseId};
use kvcore_types::{Clock, Error, Kind, Result, limits};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::misuse::Misuse;
use crate::queues::claim_token::{Claim, claim_lost};

/// The share of a TTL that the holder relies on. The rest allows for clock drift.
const SAFE_TTL_FRACTION: f64 = 0.99;
/// The pause after a failed renewal.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The maximum timeout of a background renewal.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum timeout of a background release.
const MAX_RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timers stop while the machine is suspended, so the clock is checked at least this often.
const MAX_SLEEP: Duration = Duration::from_secs(1);

pub(crate) enum Resource {
    Lease(LeaseId),
    Lock(Fence),
    /// With the delay after a failure.
    Job(Claim, Duration),
}

/// The requests that a holder sends to the cluster.
pub(super) trait Backend: Send + Sync {
    fn renew_resource<'a>(
        &'a self,
        resource: &'a Resource,
        ttl: Duration,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<()>>;

    /// Returns false if a lock or claim was already lost. `outcome` and `delay` apply only to jobs.
    fn release_resource<'a>(
        &'a self,
        resource: &'a Resource,
        outcome: JobOutcome,
        delay: Option<Duration>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<bool>>;
}

/// The renewal mode of a lease, lock or job claim.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// Renewed by a background task.
    Automatic,
    /// Renewed by the holder.
    Manual,
}

impl Renewal {
    /// The value of a `manual_renewal` option.
    pub fn manual_if(manual: bool) -> Renewal {
        if manual { Renewal::Manual } else { Renewal::Automatic }
    }

    /// Whether acquiring took so long that it must be renewed first. A manual holder counts on nearly the whole TTL.
    pub(crate) fn is_due_at_start(self, ttl: Duration, age: Duration) -> bool {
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

/// A handle to a lease, lock or job claim. Dropping it releases the resource in the background.
pub struct Holder {
    shared: Arc<Shared>,
    entered: AtomicBool,
}

struct Shared {
    backend: Box<dyn Backend>,
    clock: Arc<dyn Clock>,
    resource: Resource,
    ttl: Duration,
    /// When the last confirmed request was sent, on the clock that counts during suspend.
    confirmed: Mutex<Duration>,
    lost: watch::Sender<bool>,
    /// Whether the background task renews it. For a lease that goes on after a loss, because its keys may have survived.
    renewing: watch::Sender<bool>,
    stage: watch::Sender<Stage>,
    /// For a lock or job: whether the program has received it.
    delivered: AtomicBool,
    /// Whether the background task has stopped renewing it.
    stopped: AtomicBool,
    /// Whether its client was closed while it was held.
    held_at_close: AtomicBool,
    /// For a job: the outcome that its consumer last requested, and the delay if it overrides the backoff.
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
        self.0.renewing.send_replace(false);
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
        !matches!(self.resource, Resource::Lease(_)) && !self.delivered.load(Ordering::Acquire)
    }

    fn is_lock(&self) -> bool {
        matches!(self.resource, Resource::Lock(_))
    }

    /// Returns false if the resource no longer exists.
    async fn renew_once(&self, timeout: Duration) -> Result<bool> {
        let sent = self.clock.monotonic();
        match self.backend.renew_resource(&self.resource, self.ttl, timeout).await {
            Ok(()) => {
                // A gap between two confirmations counts as a loss even if it was not observed.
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
        self.clock.monotonic().saturating_sub(*self.confirmed.lock())
    }

    /// The time for which the resource is guaranteed to be held. Once zero, it stays zero.
    fn remaining(&self) -> Duration {
        let remaining = self.ttl.mul_f64(SAFE_TTL_FRACTION).saturating_sub(self.age());
        if remaining.is_zero() {
            self.lost.send_if_modified(|lost| !std::mem::replace(lost, true));
        }
        if *self.lost.borrow() { Duration::ZERO } else { remaining }
    }

    /// A renewal is due after a quarter to a third of the TTL. It is made at a multiple of a twelfth, so that those of many
    /// holders share log entries and syncs.
    fn until_renewal(&self) -> Duration {
        let step = self.ttl / 12;
        let latest = self.confirmed.lock().saturating_add(4 * step);
        let early = Duration::from_nanos((latest.as_nanos() % step.as_nanos().max(1)) as u64);
        latest.saturating_sub(early).saturating_sub(self.clock.monotonic())
    }

    /// Renews until the resource is gone or, for a lock or claim, may be lost.
    async fn renew(&self) {
        loop {
            while let Some(remaining) = Some(self.until_renewal()).filter(|time| !time.is_zero()) {
                tokio::time::sleep(remaining.min(MAX_SLEEP)).await;
            }
            if self.stopped.load(Ordering::Relaxed) {
                return std::future::pending().await;
            }
            if !matches!(self.resource, Resource::Lease(_)) && self.remaining().is_zero() {
                return;
            }
            let timeout = TIMEOUT.min(self.ttl / 2);
            match self.renew_once(timeout).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    tracing::debug!(%error, "a renewal failed");
                    let delay = if error.kind().retryable() { RETRY_DELAY } else { timeout / 4 };
                    tokio::time::sleep(delay).await;
                }
            }
        }
    }

    async fn release(&self, timeout: Duration) -> Result<bool> {
        // The program can still take a job whose claim was only lost, so that attempt counts.
        let unused = self.is_undelivered() && *self.stage.borrow() == Stage::Abandoned;
        let default = if unused { JobOutcome::Released } else { JobOutcome::Failed(String::new()) };
        let (outcome, delay) = self.outcome.lock().clone().unwrap_or((default, None));
        self.backend.release_resource(&self.resource, outcome, delay, timeout).await
    }
}

impl Holder {
    /// Returns the handle and its background task. `sent` is the send time of the last confirmed request.
    pub(super) fn new(
        backend: Box<dyn Backend>,
        clock: Arc<dyn Clock>,
        mut closing: watch::Receiver<bool>,
        resource: Resource,
        ttl: Duration,
        renewal: Renewal,
        sent: Duration,
    ) -> (Holder, BoxFuture<'static, ()>) {
        let confirmed = Mutex::new(sent);
        let lost = watch::Sender::new(false);
        let shared = Arc::new(Shared {
            backend,
            clock,
            resource,
            ttl,
            confirmed,
            lost,
            renewing: watch::Sender::new(renewal == Renewal::Automatic),
            stage: watch::Sender::new(Stage::Held),
            delivered: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            held_at_close: AtomicBool::new(false),
            outcome: Mutex::default(),
        });
        let renewing = Renewing(shared.clone());
        let mut stage = shared.stage.subscribe();
        let task = async move {
            let shared = renewing.0.clone();
            let mut left_held = false;
            tokio::select! {
                biased;
                _ = stage.changed() => {}
                _ = closing.wait_for(|closing| *closing) => {
                    // A delivered resource is left to expire: it may be in use, and a lease's keys outlast a restart.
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
                drop(shared.release(ttl.clamp(TIMEOUT, MAX_RELEASE_TIMEOUT)).await);
            }
        };
        (Holder { shared, entered: AtomicBool::new(false) }, task.boxed())
    }

    /// Records that the program has received the resource. Until then closing releases it, and a job uses no attempt.
    pub fn mark_delivered(&self) {
        self.shared.delivered.store(true, Ordering::Release);
    }

    /// Undoes [`mark_delivered`](Holder::mark_delivered).
    pub fn mark_undelivered(&self) {
        self.shared.delivered.store(false, Ordering::Release);
    }

    pub(crate) fn is_undelivered(&self) -> bool {
        self.shared.is_undelivered()
    }

    /// Leaves renewal to the holder from now on.
    pub(crate) fn stop_renewing(&self) {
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

    /// Records a call that ends a job's attempt. If a retry or release fails, the job's block or worker then repeats it instead
    /// of acknowledging.
    pub fn record_outcome(&self, outcome: &JobOutcome, delay: Option<Duration>) {
        if delay.is_none_or(|delay| delay <= limits::LONGEST_TTL) {
            *self.shared.outcome.lock() =
                (*outcome != JobOutcome::Done).then(|| (outcome.clone(), delay));
        }
    }

    pub(crate) fn outcome(&self) -> Option<(JobOutcome, Option<Duration>)> {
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
            let error = match &shared.resource {
                Resource::Job(..) => claim_lost(),
                Resource::Lock(fence) => {
                    let message = "the lock was released, deleted or not renewed within its TTL; acquire it again";
                    Error::new(Kind::Conflict, message).with("lock", fence.key.escape_ascii())
                }
                Resource::Lease(_) => {
                    let message =
                        "the lease was revoked or not renewed within its TTL; create a new one";
                    Error::new(Kind::NotFound, message)
                }
            };
            Err(error.with("ttl_ms", shared.ttl.as_millis()))
        }
    }

    /// Whether the resource may have been lost, or has been released.
    pub fn is_lost(&self) -> bool {
        self.shared.remaining().is_zero()
    }

    /// Whether no renewal was confirmed for a whole TTL.
    pub(crate) fn is_overdue(&self) -> bool {
        self.shared.age() >= self.shared.ttl.mul_f64(SAFE_TTL_FRACTION)
    }

    /// Completes when [`is_lost`](Holder::is_lost) becomes true. It does not keep the holder alive.
    pub fn lost(&self) -> impl Future<Output = ()> + use<> {
        let shared = self.shared.clone();
        async move {
            let mut lost = shared.lost.subscribe();
            while let Some(remaining) = Some(shared.remaining()).filter(|left| !left.is_zero()) {
                drop(tokio::time::timeout(remaining.min(MAX_SLEEP), lost.changed()).await);
            }
        }
    }

    /// Whether it is lost and no longer renewed.
    pub fn is_over(&self) -> bool {
        !*self.shared.renewing.borrow() && self.is_lost()
    }

    /// Completes when [`is_over`](Holder::is_over) becomes true.
    pub fn over(&self) -> impl Future<Output = ()> + use<> {
        let mut renewing = self.shared.renewing.subscribe();
        let lost = self.lost();
        async move {
            drop(renewing.wait_for(|renewing| !renewing).await);
            lost.await;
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

    /// As [`release`](Holder::release), at the end of a block. Returns false only if the holder had not released it before.
    pub fn leave(&self, timeout: Duration) -> impl Future<Output = Result<bool>> + use<> {
        let was_released = *self.shared.stage.borrow() != Stage::Held;
        self.release(timeout).map(move |held| held.map(|held| held || was_released))
    }

    /// Stops renewing without releasing, for a caller that renews or has ended it. Returns the guaranteed time left.
    pub fn detach(&self) -> Duration {
        let remaining = self.shared.remaining();
        self.shared.stage.send_replace(Stage::Ended);
        self.shared.lost.send_replace(true);
        remaining
    }

    /// As [`has_ended`](Holder::has_ended), but false if closing the client has left it to expire.
    pub fn was_ended_by_holder(&self) -> bool {
        self.has_ended() && !self.shared.held_at_close.load(Ordering::Acquire)
    }

    /// Whether nothing is left to release.
    pub fn has_ended(&self) -> bool {
        *self.shared.stage.borrow() == Stage::Ended
    }
}
