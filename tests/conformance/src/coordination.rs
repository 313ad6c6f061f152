//! The script operations for TTLs, leases, locks, elections, watches and jobs, and `put` and `delete`, which use their
//! handles.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use distkv::call::{Acquire, Claim, CreateLease, Delete, OpenWatch, Put, SetTtl};
use distkv::{Db, Error, Fence, Job, Lease, Lock, Result, Ttl, Watch, raw};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{BuilderExt, Call, Outcome, value};
use crate::value::{Data, bytes_json};

/// How long `events` and `wait_lost` wait.
const WAIT: Duration = Duration::from_secs(10);

/// The operations, with their arguments.
#[derive(Debug, Deserialize)]
#[serde(tag = "call", content = "with", rename_all = "snake_case", deny_unknown_fields)]
pub enum CoordinationOp {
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
    Claim(ClaimArgs),
    Ack {
        handle: String,
    },
    Retry {
        handle: String,
        delay_ms: Option<u64>,
    },
    ReleaseJob {
        handle: String,
    },
    FailJob {
        handle: String,
        error: String,
    },
    Unwatch {
        handle: String,
    },
}

/// The arguments of `claim`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClaimArgs {
    handle: String,
    queue: Data,
    wait_ms: Option<u64>,
    ttl_ms: Option<u64>,
    max_attempts: Option<u32>,
    #[serde(default)]
    manual_renewal: bool,
    backoff_ms: Option<u64>,
    max_backoff_ms: Option<u64>,
}

/// The watches, leases, locks and jobs of one script, by name.
#[derive(Clone, Default)]
pub struct Handles(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    leases: BTreeMap<String, Lease>,
    locks: BTreeMap<String, Lock>,
    jobs: BTreeMap<String, Job>,
    watches: BTreeMap<String, Watch>,
    /// The cursor of the last event taken from each watch.
    cursors: BTreeMap<String, String>,
}

impl Handles {
    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The lease with this name.
    ///
    /// # Errors
    /// `Internal` if there is none.
    pub fn lease(&self, name: &str) -> Result<Lease> {
        find(&self.registry().leases, name)
    }

    /// The lock with this name.
    ///
    /// # Errors
    /// `Internal` if there is none.
    pub fn lock(&self, name: &str) -> Result<Lock> {
        find(&self.registry().locks, name)
    }

    /// The job with this name.
    ///
    /// # Errors
    /// `Internal` if there is none.
    pub fn job(&self, name: &str) -> Result<Job> {
        find(&self.registry().jobs, name)
    }

    /// Calls the function for the kind of handle that has this name.
    fn with_handle<T>(
        &self,
        name: &str,
        lease: fn(&Lease) -> T,
        lock: fn(&Lock) -> T,
        job: fn(&Job) -> T,
    ) -> Result<T> {
        self.lease(name)
            .map(|handle| lease(&handle))
            .or_else(|_| self.lock(name).map(|handle| lock(&handle)))
            .or_else(|_| self.job(name).map(|handle| job(&handle)))
    }

    /// The value of an optional argument `fence`.
    ///
    /// # Errors
    /// As [`lock`](Handles::lock).
    pub fn fence(&self, name: Option<String>) -> Result<Option<Fence>> {
        name.map(|name| Ok(Fence::from(&self.lock(&name)?))).transpose()
    }

    /// Drops every handle, which closes, revokes or releases it.
    pub fn close(&self) {
        *self.registry() = Registry::default();
    }

    /// Stores the acquired lock, if any. The result is its token.
    fn store_lock<T: Into<Option<Lock>> + Send + 'static>(
        &self,
        name: String,
        op: Acquire<T>,
    ) -> Call {
        let handles = self.clone();
        Call::start(op, move |lock| {
            let Some(lock) = lock.into() else { return value(()) };
            let token = lock.token();
            handles.registry().locks.insert(name, lock);
            value(token)
        })
    }

    fn store_job<T: Into<Option<Job>> + Send + 'static>(
        &self,
        args: ClaimArgs,
        op: Claim<T>,
    ) -> Call {
        let op = op
            .ms(args.ttl_ms, Claim::ttl)
            .with(args.max_attempts, Claim::max_attempts)
            .flag(args.manual_renewal, Claim::manual_renewal)
            .ms(args.backoff_ms, Claim::backoff)
            .ms(args.max_backoff_ms, Claim::max_backoff);
        let handles = self.clone();
        Call::start(op, move |job| {
            let Some(job) = job.into() else { return value(()) };
            handles.registry().jobs.insert(args.handle, job.clone());
            value(
                json!({ "id": job.id(), "queue": bytes_json(job.queue()), "value": bytes_json(job.value()), "attempts": job.attempts() }),
            )
        })
    }

    fn store_watch(
        &self,
        name: String,
        op: impl Future<Output = Result<Watch>> + Unpin + Send + 'static,
    ) -> Call {
        let handles = self.clone();
        Call::start(op, move |watch| {
            handles.registry().watches.insert(name, watch);
            value(())
        })
    }

    fn events(&self, name: &str, count: usize) -> Result<Outcome> {
        let Registry { watches, cursors, .. } = &mut *self.registry();
        let watch = watches.get_mut(name).ok_or_else(|| unknown(name))?;
        let deadline = Instant::now() + WAIT;
        let mut events = Vec::new();
        while events.len() < count {
            let event = watch.wait_for(deadline.saturating_duration_since(Instant::now()));
            let timed_out =
                || Error::internal("timed out waiting for events").with("events", events.len());
            let event = event.ok_or_else(timed_out)??;
            cursors.insert(name.to_owned(), event.cursor());
            events.push(event);
        }
        events.sort_by(|a, b| a.key.cmp(&b.key));
        let pairs = events
            .iter()
            .map(|event| json!([bytes_json(&event.key), event.value.as_deref().map(bytes_json)]));
        Ok(Outcome::Value(pairs.collect()))
    }
}

fn lock_options<T>(
    call: Acquire<T>,
    ttl_ms: u64,
    label: Option<String>,
    manual: bool,
) -> Acquire<T> {
    call.ttl(Duration::from_millis(ttl_ms))
        .with(label, Acquire::label)
        .flag(manual, Acquire::manual_renewal)
}

fn unknown(name: &str) -> Error {
    Error::internal("unknown handle").with("handle", name)
}

fn find<T: Clone>(registry: &BTreeMap<String, T>, name: &str) -> Result<T> {
    registry.get(name).cloned().ok_or_else(|| unknown(name))
}

impl CoordinationOp {
    /// Begins the call.
    ///
    /// # Errors
    /// `Internal` for an unknown handle.
    pub fn begin(self, db: &Db, handles: &Handles) -> Result<Call> {
        let ms = Duration::from_millis;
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
                let lease = lease.map(|name| handles.lease(&name)).transpose()?;
                let put = db
                    .put(key, new)
                    .with(if_revision, Put::if_revision)
                    .flag(if_absent, Put::if_absent)
                    .ms(ttl_ms, Put::ttl)
                    .with(lease.as_ref(), Put::lease)
                    .flag(keep_ttl, Put::keep_ttl)
                    .with(handles.fence(fence)?, Put::fence)
                    .ms(timeout_ms, Put::timeout);
                Call::start(put, value)
            }
            Self::Delete { key, if_revision, fence, timeout_ms } => {
                let delete = db
                    .delete(key)
                    .with(if_revision, Delete::if_revision)
                    .with(handles.fence(fence)?, Delete::fence)
                    .ms(timeout_ms, Delete::timeout);
                Call::start(delete, value)
            }
            Self::Ttl { key } => Call::start(db.ttl(key), |found| value(found.as_ref().map(ttl))),
            Self::SetTtl { key, ttl_ms, if_revision } => {
                let set = db.set_ttl(key, ttl_ms.map(ms)).with(if_revision, SetTtl::if_revision);
                Call::start(set, value)
            }
            Self::Lease { handle, ttl_ms, manual_renewal } => {
                let create = db.lease(ms(ttl_ms)).flag(manual_renewal, CreateLease::manual_renewal);
                Call::start(create, move |lease| {
                    shared.registry().leases.insert(handle, lease);
                    value(())
                })
            }
            Self::Revoke { handle } => Call::start(handles.lease(&handle)?.revoke(), value),
            Self::Renew { handle } => Call::start(
                handles.with_handle(&handle, Lease::renew, Lock::renew, Job::renew)?,
                value,
            ),
            Self::Lock { handle, name, ttl_ms, wait_ms, label, manual_renewal } => {
                let lock = lock_options(db.lock(name), ttl_ms, label, manual_renewal);
                handles.store_lock(handle, lock.ms(wait_ms, Acquire::timeout))
            }
            Self::TryLock { handle, name, ttl_ms, label, manual_renewal } => {
                let lock = lock_options(db.try_lock(name), ttl_ms, label, manual_renewal);
                handles.store_lock(handle, lock)
            }
            Self::Campaign { handle, name, value, ttl_ms, wait_ms, manual_renewal } => {
                let lock = lock_options(db.campaign(name, value), ttl_ms, None, manual_renewal);
                handles.store_lock(handle, lock.ms(wait_ms, Acquire::timeout))
            }
            Self::Leader { name } => Call::start(db.leader(name), |found| {
                value(found.map(|entry| bytes_json(&entry.value)))
            }),
            Self::Release { handle } => Call::start(handles.lock(&handle)?.release(), value),
            Self::IsLost { handle } => {
                let lost =
                    handles.with_handle(&handle, Lease::is_lost, Lock::is_lost, Job::is_lost)?;
                Call::blocking(move || value(lost))
            }
            Self::WaitLost { handle } => {
                let mut op = handles.with_handle(&handle, Lease::lost, Lock::lost, Job::lost)?;
                let timed_out = || Err(Error::internal("`wait_lost` timed out"));
                Call::blocking(move || op.wait_for(WAIT).unwrap_or_else(timed_out).and_then(value))
            }
            Self::Watch { handle, key, prefix, initial, mark_synced, cursor, cursor_of } => {
                let saved = cursor_of.map(|name| find(&handles.registry().cursors, &name));
                let watch = match (key, prefix) {
                    (Some(key), None) => db.watch(key),
                    (None, Some(prefix)) => db.watch_prefix(prefix),
                    // Only the raw API can express this invalid combination.
                    (key, prefix) => {
                        let mut options = raw::WatchOptions::default();
                        [options.key, options.prefix] = [key, prefix].map(|given| Some(given?.0));
                        return Ok(Call::start(db.raw().watch(options), |_| value(())));
                    }
                };
                let watch = watch
                    .flag(initial, OpenWatch::initial)
                    .flag(mark_synced, OpenWatch::mark_synced)
                    .with(saved.transpose()?.or(cursor), OpenWatch::cursor);
                handles.store_watch(handle, watch)
            }
            Self::Observe { handle, name } => handles.store_watch(handle, db.observe(name)),
            Self::Events { handle, count } => Call::blocking(move || shared.events(&handle, count)),
            Self::Claim(args) => {
                let queue = db.queue(&args.queue);
                match args.wait_ms {
                    Some(wait) => handles.store_job(args, queue.try_claim().timeout(ms(wait))),
                    None => handles.store_job(args, queue.claim()),
                }
            }
            Self::Ack { handle } => Call::start(handles.job(&handle)?.ack(), value),
            Self::Retry { handle, delay_ms: Some(delay_ms) } => {
                Call::start(handles.job(&handle)?.retry(ms(delay_ms)), value)
            }
            Self::Retry { handle, delay_ms: None } => {
                Call::start(handles.job(&handle)?.fail(""), value)
            }
            Self::ReleaseJob { handle } => Call::start(handles.job(&handle)?.release(), value),
            Self::FailJob { handle, error } => {
                Call::start(handles.job(&handle)?.fail(error), value)
            }
            Self::Unwatch { handle } => {
                handles.registry().watches.remove(&handle);
                Call::blocking(|| value(()))
            }
        })
    }
}

fn ttl(ttl: &Ttl) -> Value {
    let seconds = ttl.remaining.map(|left| (left.as_secs_f64() / 100.0).ceil() * 100.0);
    json!({ "expires": seconds.is_some(), "leased": ttl.leased, "seconds": seconds })
}
