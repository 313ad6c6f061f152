//! The futures of locks, leases, watches and queues.

use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use kvcore::api::{
    CallOptions, ClaimOptions, LeaseOptions, LockOptions, Result, WatchOptions, WorkerOptions,
};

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

#[derive(Default)]
pub(crate) struct OnceOptions {
    pub(crate) window: Option<Duration>,
    pub(crate) enqueue: EnqueueOptions,
}

#[derive(Default)]
pub(crate) struct WorkOptions<'a> {
    pub(crate) worker: WorkerOptions,
    pub(crate) stop: Option<BoxFuture<'a, ()>>,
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
    /// See [`Queue::put_many`](crate::Queue::put_many).
    EnqueueMany(EnqueueOptions) -> Vec<String>
}

impl EnqueueMany {
    options! { self.0.options;
        /// Makes the jobs ready only after this time.
        delay(delay: Duration) => delay = delay;
    }
    timeout_option!(self.0.options.call);
}

future! {
    /// See [`Queue::put_once`](crate::Queue::put_once).
    EnqueueOnce(OnceOptions) -> String
}

impl EnqueueOnce {
    options! { self.0.options;
        /// Sets how long the key prevents another job, even after this one is done. Default: 10 minutes.
        window(window: Duration) => window = Some(window);
    }
    options! { self.0.options.enqueue;
        /// Makes the job ready only after this time.
        delay(delay: Duration) => delay = delay;
    }
    timeout_option!(self.0.options.enqueue.call);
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
        /// Sets after how many failed attempts a job goes to the dead-letter list. Default: 25.
        max_attempts(attempts: u32) => max_attempts = attempts;
        /// Sets the delay after a job first [fails](Job::fail) or is dropped: 1 s by default. It doubles with each attempt,
        /// and jitter takes off up to half.
        backoff(delay: Duration) => backoff = delay;
        /// Sets the delay at which the doubling stops. Default: 10 minutes.
        max_backoff(delay: Duration) => max_backoff = delay;
    }
    renewal_option!(self.0.options);
}

impl Claim<Option<Job>> {
    options! { self.0.options;
        /// Waits this long for a job before it returns `None`.
        timeout(timeout: Duration) => wait = Some(timeout);
    }
}

future! {
    /// See [`Queue::work`](crate::Queue::work) and [`Db::work`](crate::Db::work).
    Work['a]('a, WorkOptions<'a>, ()) -> Result<()> = std::convert::identity
}

impl<'a> Work<'a> {
    options! { self.0.options;
        /// Stops claiming when this future completes, and returns once the running handlers have ended.
        stop_on(signal: impl Future + Send + 'a) => stop = Some(async { drop(signal.await) }.boxed());
    }
    options! { self.0.options.worker;
        /// Sets how many handlers run at once: 1 to 4,096, and 1 by default.
        concurrency(handlers: u32) => concurrency = handlers;
        /// Sets how long a claim outlasts a worker that has died: 30 s by default, and at least 0.1 s.
        ttl(ttl: Duration) => ttl = ttl;
        /// Sets after how many failed attempts a job goes to the dead-letter list. Default: 25, which takes 1.3 to 2.6 hours.
        max_attempts(attempts: u32) => max_attempts = attempts;
        /// Sets the delay after a job's first failure: 1 s by default. It doubles with each attempt, and jitter takes off up to half.
        backoff(delay: Duration) => backoff = delay;
        /// Sets the delay at which the doubling stops. Default: 10 minutes.
        max_backoff(delay: Duration) => max_backoff = delay;
        /// Sets after how long a handler is dropped, and its attempt has failed. Default: 30 minutes.
        time_limit(limit: Duration) => time_limit = limit;
        /// Sets how long handlers get after a stop. Then they are dropped, and their attempts do not count. Default: 10 s.
        stop_timeout(timeout: Duration) => stop_timeout = timeout;
    }
}
