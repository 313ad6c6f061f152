//! The futures of locks, leases, watches and queues.

use std::time::Duration;

use kvcore::api::{CallOptions, ClaimOptions, LeaseOptions, LockOptions, WatchOptions};

use crate::{Job, Lease, Lock, Watch};

pub(crate) struct AcquireOptions {
    pub(crate) ttl: Duration,
    pub(crate) wait: Option<Duration>,
    pub(crate) lock: LockOptions,
}

impl Default for AcquireOptions {
    fn default() -> Self {
        AcquireOptions { ttl: Duration::from_secs(10), wait: None, lock: LockOptions::default() }
    }
}

#[derive(Default)]
pub(crate) struct EnqueueOptions {
    pub(crate) delay: Duration,
    pub(crate) call: CallOptions,
}

macro_rules! renewal_option {
    ($($place:tt)*) => {
        options! { $($place)*;
            /// Leaves renewal to your calls of `renew`, so that a holder that hangs loses it.
            manual_renewal() => manual_renewal = true;
        }
    };
}

future! {
    /// See [`Db::lock`](crate::Db::lock), [`Db::try_lock`](crate::Db::try_lock) and [`Db::campaign`](crate::Db::campaign).
    Acquire[T](AcquireOptions) -> T
}

impl<T> Acquire<T> {
    options! { self.0.options;
        /// Sets how long the lock outlasts a holder that has died: 10 s by default, and at least 0.1 s.
        ttl(ttl: Duration) => ttl = ttl;
    }
    options! { self.0.options.lock;
        /// Describes the holder, in up to 256 bytes, to callers whose wait times out. An election refuses it.
        label(text: impl Into<String>) => label = Some(text.into());
    }
    renewal_option!(self.0.options.lock);
}

impl Acquire<Lock> {
    options! { self.0.options;
        /// Fails with [`Conflict`](crate::Kind::Conflict) if the lock is still held after this time. Default: no limit.
        timeout(timeout: Duration) => wait = Some(timeout);
    }
}

future! {
    /// See [`Db::lease`](crate::Db::lease).
    CreateLease(LeaseOptions) -> Lease
}

impl CreateLease {
    renewal_option!(self.0.options);
    timeout_option!(self.0.options);
}

future! {
    /// See [`Db::watch`](crate::Db::watch) and [`Db::watch_prefix`](crate::Db::watch_prefix).
    OpenWatch(WatchOptions) -> Watch
}

impl OpenWatch {
    options! { self.0.options;
        /// Lists the existing keys first, with no gap before the changes. Ignored with a cursor.
        initial() => initial = true;
        /// Delivers one event with [`synced`](crate::Event::synced) set, once the watch has caught up.
        mark_synced() => mark_synced = true;
        /// Resumes after the event with this [cursor](crate::Event::cursor), in any process.
        cursor(cursor: impl Into<String>) => cursor = Some(cursor.into());
    }
    timeout_option!(self.0.options);
}

future! {
    /// See [`Queue::put`](crate::Queue::put).
    Enqueue(EnqueueOptions) -> String
}

impl Enqueue {
    options! { self.0.options;
        /// Makes the job ready only after this time.
        delay(delay: Duration) => delay = delay;
    }
    timeout_option!(self.0.options.call);
}

future! {
    /// See [`Transaction::enqueue`](crate::Transaction::enqueue).
    TxEnqueue(EnqueueOptions) -> String
}

impl TxEnqueue {
    options! { self.0.options;
        /// Makes the job ready only this long after the commit.
        delay(delay: Duration) => delay = delay;
    }
}

future! {
    /// See [`Queue::claim`](crate::Queue::claim) and [`Queue::try_claim`](crate::Queue::try_claim).
    Claim[T](ClaimOptions) -> T
}

impl<T> Claim<T> {
    options! { self.0.options;
        /// Sets how long the claim outlasts a consumer that has died: 30 s by default, and at least 0.1 s.
        ttl(ttl: Duration) => ttl = ttl;
        /// Sets after how many failed attempts a job goes to the dead-letter list. Default: 5.
        max_attempts(attempts: u32) => max_attempts = attempts;
    }
    renewal_option!(self.0.options);
}

impl Claim<Option<Job>> {
    options! { self.0.options;
        /// Waits this long for a job before it returns `None`.
        timeout(timeout: Duration) => wait = Some(timeout);
    }
}
