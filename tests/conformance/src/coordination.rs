//! The script operations for TTLs, leases, locks, elections, watches and jobs, and `put` and `delete`, which use their
//! handles.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kvcore::api::{
    CallOptions, ClaimOptions, Client, Error, Expiry, Fence, Job, Lease, LeaseOptions, Lock,
    LockOptions, Op, Result, Ttl, Watch, WatchOptions,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, value};
use crate::value::{Data, shown};
use crate::verb::within;

/// How long `events` and `wait_lost` wait.
const WAIT: Duration = Duration::from_secs(10);

/// The operations, with their arguments.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum Coordination {
    Put {
        key: Data,
        value: Data,
        if_revision: Option<u64>,
        #[serde(default)]
        if_absent: bool,
        ttl_ms: Option<u64>,
        lease: Option<String>,
        #[serde(default)]
        keep_ttl: bool,
        fence: Option<String>,
        timeout_ms: Option<u64>,
    },
    Delete {
        key: Data,
        if_revision: Option<u64>,
        fence: Option<String>,
        timeout_ms: Option<u64>,
    },
    Ttl {
        key: Data,
    },
    SetTtl {
        key: Data,
        ttl_ms: Option<u64>,
        if_revision: Option<u64>,
    },
    Lease {
        handle: String,
        ttl_ms: u64,
        #[serde(default)]
        manual_renewal: bool,
    },
    Renew {
        handle: String,
    },
    Revoke {
        handle: String,
    },
    Lock {
        handle: String,
        name: Data,
        ttl_ms: u64,
        wait_ms: Option<u64>,
        label: Option<String>,
        #[serde(default)]
        manual_renewal: bool,
    },
    TryLock {
        handle: String,
        name: Data,
        ttl_ms: u64,
        label: Option<String>,
        #[serde(default)]
        manual_renewal: bool,
    },
    Campaign {
        handle: String,
        name: Data,
        value: Data,
        ttl_ms: u64,
        wait_ms: Option<u64>,
        #[serde(default)]
        manual_renewal: bool,
    },
    Leader {
        name: Data,
    },
    Release {
        handle: String,
    },
    IsLost {
        handle: String,
    },
    WaitLost {
        handle: String,
    },
    Watch {
        handle: String,
        key: Option<Data>,
        prefix: Option<Data>,
        #[serde(default)]
        initial: bool,
        #[serde(default)]
        mark_synced: bool,
        cursor: Option<String>,
        cursor_of: Option<String>,
    },
    Observe {
        handle: String,
        name: Data,
    },
    Events {
        handle: String,
        count: usize,
    },
    Claim {
        handle: String,
        queue: Data,
        wait_ms: Option<u64>,
        ttl_ms: Option<u64>,
        max_attempts: Option<u32>,
        #[serde(default)]
        manual_renewal: bool,
    },
    Ack {
        handle: String,
    },
    Retry {
        handle: String,
        #[serde(default)]
        delay_ms: u64,
    },
    Unwatch {
        handle: String,
    },
}

/// The watches, leases, locks and jobs of one script, by name.
#[derive(Clone, Default)]
pub struct Handles(Arc<Mutex<Named>>);

#[derive(Default)]
struct Named {
    leases: BTreeMap<String, Lease>,
    locks: BTreeMap<String, Lock>,
    jobs: BTreeMap<String, Job>,
    watches: BTreeMap<String, Watch>,
    /// The cursor of the last event taken from each watch.
    cursors: BTreeMap<String, String>,
}

impl Handles {
    fn named(&self) -> MutexGuard<'_, Named> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The lease with this name.
    ///
    /// # Errors
    /// `Internal` if there is none.
    pub fn lease(&self, name: &str) -> Result<Lease> {
        find(&self.named().leases, name)
    }

    /// The lock with this name.
    ///
    /// # Errors
    /// `Internal` if there is none.
    pub fn lock(&self, name: &str) -> Result<Lock> {
        find(&self.named().locks, name)
    }

    /// The job with this name.
    ///
    /// # Errors
    /// `Internal` if there is none.
    pub fn job(&self, name: &str) -> Result<Job> {
        find(&self.named().jobs, name)
    }

    /// Calls the function for the kind of handle that has this name.
    fn held<T>(
        &self,
        name: &str,
        lease: fn(&Lease) -> T,
        lock: fn(&Lock) -> T,
        job: fn(&Job) -> T,
    ) -> Result<T> {
        self.lease(name)
            .map(|it| lease(&it))
            .or_else(|_| self.lock(name).map(|it| lock(&it)))
            .or_else(|_| self.job(name).map(|it| job(&it)))
    }

    /// The value of an optional argument `fence`.
    ///
    /// # Errors
    /// As [`lock`](Handles::lock).
    pub fn fence(&self, name: Option<String>) -> Result<Option<Fence>> {
        name.map(|name| Ok(self.lock(&name)?.fence())).transpose()
    }

    /// Drops every handle, which closes, revokes or releases it.
    pub fn close(&self) {
        *self.named() = Named::default();
    }

    /// Stores the lock that an operation gives, if any; the result is its token.
    fn keep_lock<T: Into<Option<Lock>> + Send + 'static>(&self, name: String, op: Op<T>) -> Call {
        let handles = self.clone();
        Call::of(op, move |lock| {
            let Some(lock) = lock.into() else { return value(()) };
            let token = lock.token();
            handles.named().locks.insert(name, lock);
            value(token)
        })
    }

    fn keep_job(&self, name: String, op: Op<Option<Job>>) -> Call {
        let handles = self.clone();
        Call::of(op, move |job| {
            let Some(job) = job else { return value(()) };
            handles.named().jobs.insert(name, job.clone());
            value(
                json!({ "id": job.id(), "value": shown(job.value()), "attempts": job.attempts() }),
            )
        })
    }

    fn keep_watch(&self, name: String, op: Op<Watch>) -> Call {
        let handles = self.clone();
        Call::of(op, move |watch| {
            handles.named().watches.insert(name, watch);
            value(())
        })
    }

    fn events(&self, name: &str, count: usize) -> Result<Outcome> {
        let watch = find(&self.named().watches, name)?;
        let deadline = Instant::now() + WAIT;
        let mut events = Vec::new();
        while events.len() < count {
            let event = watch.recv_timeout(deadline.saturating_duration_since(Instant::now()))?;
            let late = || Error::internal("too few events in time").with("events", events.len());
            let event = event.ok_or_else(late)?;
            self.named().cursors.insert(name.to_owned(), event.cursor());
            events.push(event);
        }
        events.sort_by(|a, b| a.key.cmp(&b.key));
        let pairs = events
            .iter()
            .map(|event| json!([shown(&event.key), event.value.as_deref().map(shown)]));
        Ok(Outcome::Value(pairs.collect()))
    }
}

fn lock_options(label: Option<String>, manual_renewal: bool) -> LockOptions {
    let mut options = LockOptions::default();
    options.label = label;
    options.manual_renewal = manual_renewal;
    options
}

fn find<T: Clone>(named: &BTreeMap<String, T>, name: &str) -> Result<T> {
    named.get(name).cloned().ok_or_else(|| Error::internal("unknown handle").with("handle", name))
}

impl Coordination {
    /// Begins the call.
    ///
    /// # Errors
    /// `Internal` for an unknown handle; `InvalidArgument` for a put with both a TTL and a lease.
    pub fn begin(self, client: &Client, handles: &Handles) -> Result<Call> {
        let (ms, defaults) = (Duration::from_millis, CallOptions::default());
        let shared = handles.clone();
        Ok(match self {
            Self::Put {
                key,
                value: new,
                if_revision,
                if_absent,
                ttl_ms,
                lease,
                keep_ttl,
                fence,
                timeout_ms,
            } => {
                let options = CallOptions { if_revision, if_absent, ..within(timeout_ms) };
                let lease = lease.map(|name| handles.lease(&name)).transpose()?;
                let expiry = Expiry::new(ttl_ms.map(ms), lease.map(|lease| lease.id()))?
                    .keeping(keep_ttl)?;
                let op = match (expiry, handles.fence(fence)?) {
                    (Expiry::Never, None) => client.put(key.0, new.0, options),
                    (_, fence) => client.put_with(key.0, new.0, expiry, fence, options),
                };
                Call::of(op, value)
            }
            Self::Delete { key, if_revision, fence, timeout_ms } => {
                let options = CallOptions { if_revision, ..within(timeout_ms) };
                let op = match handles.fence(fence)? {
                    None => client.delete(key.0, options),
                    fence => client.delete_with(key.0, fence, options),
                };
                Call::of(op, value)
            }
            Self::Ttl { key } => {
                Call::of(client.ttl(key.0, defaults), |found| value(found.as_ref().map(ttl)))
            }
            Self::SetTtl { key, ttl_ms, if_revision } => {
                let options = CallOptions { if_revision, ..defaults };
                Call::of(client.set_ttl(key.0, ttl_ms.map(ms), options), value)
            }
            Self::Lease { handle, ttl_ms, manual_renewal } => {
                let mut options = LeaseOptions::default();
                options.manual_renewal = manual_renewal;
                Call::of(client.lease_with(ms(ttl_ms), options), move |lease| {
                    shared.named().leases.insert(handle, lease);
                    value(())
                })
            }
            Self::Revoke { handle } => Call::of(handles.lease(&handle)?.revoke(), value),
            Self::Renew { handle } => {
                Call::of(handles.held(&handle, Lease::renew, Lock::renew, Job::renew)?, value)
            }
            Self::Lock { handle, name, ttl_ms, wait_ms, label, manual_renewal } => {
                let options = lock_options(label, manual_renewal);
                let op = client.lock_with(name.0, ms(ttl_ms), wait_ms.map(ms), options);
                handles.keep_lock(handle, op)
            }
            Self::TryLock { handle, name, ttl_ms, label, manual_renewal } => {
                let options = lock_options(label, manual_renewal);
                handles.keep_lock(handle, client.try_lock_with(name.0, ms(ttl_ms), options))
            }
            Self::Campaign { handle, name, value, ttl_ms, wait_ms, manual_renewal } => {
                let options = lock_options(None, manual_renewal);
                let op =
                    client.campaign_with(name.0, value.0, ms(ttl_ms), wait_ms.map(ms), options);
                handles.keep_lock(handle, op)
            }
            Self::Leader { name } => Call::of(client.leader(name.0, defaults), |found| {
                value(found.map(|entry| shown(&entry.value)))
            }),
            Self::Release { handle } => Call::of(handles.lock(&handle)?.release(), value),
            Self::IsLost { handle } => {
                let lost = handles.held(&handle, Lease::is_lost, Lock::is_lost, Job::is_lost)?;
                Call::blocking(move || value(lost))
            }
            Self::WaitLost { handle } => {
                let op = handles.held(&handle, Lease::lost, Lock::lost, Job::lost)?;
                let late = || Err(Error::internal("it was not lost in time"));
                Call::blocking(move || op.wait_for(WAIT).unwrap_or_else(late).and_then(value))
            }
            Self::Watch { handle, key, prefix, initial, mark_synced, cursor, cursor_of } => {
                let saved = cursor_of.map(|name| find(&handles.named().cursors, &name));
                let mut options = WatchOptions::default();
                options.key = key.map(|key| key.0);
                options.prefix = prefix.map(|prefix| prefix.0);
                options.initial = initial;
                options.mark_synced = mark_synced;
                options.cursor = saved.transpose()?.or(cursor);
                handles.keep_watch(handle, client.watch(options))
            }
            Self::Observe { handle, name } => {
                handles.keep_watch(handle, client.observe(name.0, defaults))
            }
            Self::Events { handle, count } => Call::blocking(move || shared.events(&handle, count)),
            Self::Claim { handle, queue, wait_ms, ttl_ms, max_attempts, manual_renewal } => {
                let mut options = ClaimOptions::default();
                options.wait = wait_ms.map(ms);
                options.ttl = ttl_ms.map_or(options.ttl, ms);
                options.max_attempts = max_attempts.unwrap_or(options.max_attempts);
                options.manual_renewal = manual_renewal;
                handles.keep_job(handle, client.claim(queue.0, options))
            }
            Self::Ack { handle } => Call::of(handles.job(&handle)?.ack(), value),
            Self::Retry { handle, delay_ms } => {
                Call::of(handles.job(&handle)?.retry(ms(delay_ms)), value)
            }
            Self::Unwatch { handle } => {
                find(&handles.named().watches, &handle)?.close();
                Call::blocking(|| value(()))
            }
        })
    }
}

fn ttl(ttl: &Ttl) -> Value {
    let seconds = ttl.remaining.map(|left| (left.as_secs_f64() / 100.0).ceil() * 100.0);
    json!({ "expires": seconds.is_some(), "leased": ttl.leased, "seconds": seconds })
}
