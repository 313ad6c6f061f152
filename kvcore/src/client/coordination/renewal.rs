//! Renews a lease or a lock in the background, and tells its holder when it may be lost.
//!
//! The holder counts each TTL from before it sent the request, so its deadline comes before the cluster's. A lock is given
//! up once that deadline has passed. A lease is renewed for as long as the cluster has it, so that its keys survive a
//! failover that takes longer than its TTL.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::client::operations::Client;
use crate::types::expiry::{Fence, LeaseId};
use crate::types::{Kind, Result};

/// The share of a TTL that the holder relies on. The rest allows for clock drift.
const RELIABLE: f64 = 0.99;
/// The pause after a failed renewal.
const PAUSE: Duration = Duration::from_millis(20);
/// The longest that one renewal, or a release in the background, takes.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Timers stop while the machine is suspended, so none waits longer than this before it looks at the clock.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// What is held.
pub(in crate::client) enum Renewed {
    Lease(LeaseId),
    Lock(Fence),
}

/// The holder's handle. Dropping it releases what it holds, in the background.
pub struct Holder {
    shared: Arc<Shared>,
    /// Set to true when the holder takes care of the release itself.
    ended: watch::Sender<bool>,
}

struct Shared {
    client: Client,
    what: Renewed,
    ttl: Duration,
    /// When the last confirmed request was sent, on the clock that counts during suspend.
    confirmed: Mutex<Duration>,
    lost: watch::Sender<bool>,
    /// Set when the holder is dropped. It lasts as long as the release.
    releasing: OnceLock<Arc<()>>,
}

impl Drop for Holder {
    fn drop(&mut self) {
        if !*self.ended.borrow() {
            self.shared.releasing.get_or_init(|| self.shared.client.background.releasing.clone());
        }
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

    /// Renews until it is gone, or is a lock that may be lost.
    async fn renew(&self) {
        loop {
            while let Some(left) =
                (self.ttl / 3).checked_sub(self.age()).filter(|left| !left.is_zero())
            {
                tokio::time::sleep(left.min(LONGEST_SLEEP)).await;
            }
            let (sent, timeout) = (self.client.seam.clock.monotonic(), TIMEOUT.min(self.ttl / 2));
            let renewed = match &self.what {
                Renewed::Lease(lease) => self.client.renew_lease(*lease, timeout).await.map(drop),
                Renewed::Lock(_) if self.remaining().is_zero() => return,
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
                    *self.confirmed.lock() = sent;
                }
                Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Conflict) => return,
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
    /// Starts renewing what was confirmed to a request that was sent at `sent`.
    pub(in crate::client) fn start(
        client: &Client,
        what: Renewed,
        ttl: Duration,
        sent: Duration,
    ) -> Holder {
        let (confirmed, lost) = (Mutex::new(sent), watch::Sender::new(false));
        let shared = Arc::new(Shared {
            client: client.clone(),
            what,
            ttl,
            confirmed,
            lost,
            releasing: OnceLock::new(),
        });
        let ((ended, mut told), renewing) = (watch::channel(false), Renewing(shared.clone()));
        let task = async move {
            let shared = renewing.0.clone();
            tokio::select! {
                biased;
                _ = told.changed() => {}
                () = shared.renew() => {}
            }
            drop(renewing);
            if !*told.borrow() {
                // If this fails, it expires.
                drop(shared.release(TIMEOUT).await);
            }
        };
        client.background.spawn(task.boxed());
        Holder { shared, ended }
    }

    /// Whether it may have been lost, or has been released.
    pub fn is_lost(&self) -> bool {
        self.shared.remaining().is_zero()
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

    /// Stops renewing at once. The future releases it, and returns whether a lock was still held.
    pub fn release(&self, timeout: Duration) -> impl Future<Output = Result<bool>> + use<> {
        self.shared.lost.send_replace(true);
        self.ended.send_replace(true);
        let shared = self.shared.clone();
        async move { shared.release(timeout).await }
    }

    /// Stops renewing without releasing, for a caller that renews itself. Returns how long it is certainly still held.
    pub fn detach(self) -> Duration {
        let remaining = self.shared.remaining();
        self.ended.send_replace(true);
        remaining
    }
}
