//! A client that makes the calls of the coordination workloads and records them.

use std::thread;
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{
    Bytes, CallOptions, Change, Changed, Client, CommitOptions, DeleteOptions, Error, Expiry,
    Fence, Kind, LeaseId, Op, PutOptions, Result, Revision, Transaction,
};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::Shared;
use super::history::{Effect, GrantId, Lifetime, Read, Write, WriteId};
use super::lifetimes::earliest_expiry;
use crate::clients::{CALL_TIMEOUT, with_timeout};
use crate::machine;
use crate::transactions::{Key, Outcome, bytes, outcome, text, until_burst};

/// How often a holder calls `is_lost` while it waits for a call.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// A write to one key.
#[derive(Clone, Copy)]
pub enum Action {
    Put,
    PutWithTtl(Duration),
    /// Keeps the expiry of that put, or sets this TTL if it has expired.
    PutKeeping(WriteId, Duration),
    PutWithLease(GrantId, LeaseId),
    Delete,
}

/// A write call that has been started.
pub struct Pending {
    pub ids: Vec<WriteId>,
    call: Call,
}

enum Call {
    Put(Op<Revision>),
    Delete(Op<bool>),
    Batch(Op<Vec<Result<Changed>>>),
    Commit(Op<Vec<Changed>>),
    /// With the keys that existed when the transaction read them.
    Transaction(Op<Option<Transaction>>, Vec<bool>),
    Failed(Error),
}

/// The lease or lock that a caller holds.
pub struct Held {
    pub grant: GrantId,
    pub is_lost: Box<dyn Fn() -> bool>,
}

pub struct Caller<'a> {
    pub shared: &'a Shared,
    pub client: Client,
    pub random: SmallRng,
    pub held: Option<Held>,
    /// Guards all writes.
    pub fence: Option<(GrantId, Fence)>,
}

impl<'a> Caller<'a> {
    pub fn new(shared: &'a Shared, client: Client, random: SmallRng) -> Caller<'a> {
        Caller { shared, client, random, held: None, fence: None }
    }

    /// Sleeps until one of the next `max` bursts of the transaction workloads, during which most faults begin.
    pub fn pause(&mut self, max: u32) {
        for _ in 0..self.random.random_range(1..=max) {
            thread::sleep(until_burst() + Duration::from_millis(3).mul_f64(self.random.random()));
            self.sample();
        }
    }

    /// Records whether the lease or lock is still held.
    pub fn sample(&self) {
        let Some(held) = &self.held else { return };
        let now = machine::elapsed();
        let lost = (held.is_lost)();
        let grant = &mut self.shared.history().grants[held.grant];
        assert!(lost || !grant.lost, "is_lost became false again: {grant:?}");
        grant.lost = lost;
        if !lost {
            grant.held_until = grant.held_until.max(now);
        }
    }

    /// Waits for a call.
    ///
    /// # Panics
    /// If it fails with an error that neither a fault nor the end of a lease or lock explains.
    pub fn wait<T: Send + 'static>(&self, call: Op<T>) -> Result<T> {
        while self.held.is_some() && !call.is_ready_within(SAMPLE_INTERVAL)? {
            self.sample();
        }
        let result = call.wait();
        self.sample();
        result.inspect_err(assert_allowed)
    }

    pub fn write(&mut self, actions: &[(Key, Action)]) -> Vec<WriteId> {
        let pending = self.start(actions);
        self.finish(pending)
    }

    /// Starts the writes through a random one of the calls that can express them.
    pub fn start(&mut self, actions: &[(Key, Action)]) -> Pending {
        let (ids, writes): (Vec<_>, Vec<_>) =
            actions.iter().map(|(key, action)| self.record(key, *action)).unzip();
        let fence = self.fence.as_ref().map(|(_, fence)| fence.clone());
        let plain = fence.is_none()
            && actions.iter().all(|(_, action)| matches!(action, Action::Put | Action::Delete));
        let call = match (&writes[..], self.random.random_range(0..4)) {
            ([(Change::Put { key, value }, expiry)], 0..3) => Call::Put(self.client.put(
                key.clone(),
                value.clone(),
                PutOptions { call: options(), expiry: *expiry, fence },
            )),
            ([(Change::Delete { key }, _)], 0..3) => Call::Delete(
                self.client.delete(key.clone(), DeleteOptions { call: options(), fence }),
            ),
            (_, 0..2) if plain => {
                let changes = writes.into_iter().map(|(change, _)| change).collect();
                Call::Batch(self.client.batch(changes, options()))
            }
            _ if self.random.random() => {
                let (writes, expiries) = writes.into_iter().unzip();
                Call::Commit(self.client.commit(
                    Vec::new(),
                    writes,
                    CommitOptions { call: options(), expiries, fence },
                ))
            }
            _ => self.start_transaction(writes, fence).unwrap_or_else(Call::Failed),
        };
        Pending { ids, call }
    }

    fn record(&self, key: &Key, action: Action) -> (WriteId, (Change, Expiry)) {
        let invoked = machine::elapsed();
        let (effect, lifetime, expiry) = match action {
            Action::Put => (Effect::Put, Lifetime::Unlimited, Expiry::Never),
            Action::PutWithTtl(ttl) => {
                let earliest = earliest_expiry(invoked, ttl);
                (Effect::Put, Lifetime::Ttl { earliest, must_expire: true }, Expiry::After(ttl))
            }
            Action::PutKeeping(id, ttl) => {
                (Effect::Put, self.shared.history().writes[id].lifetime, Expiry::KeepOr(ttl))
            }
            Action::PutWithLease(grant, id) => {
                (Effect::Put, Lifetime::Lease(grant), Expiry::Lease(id))
            }
            Action::Delete => (Effect::Delete, Lifetime::Unlimited, Expiry::Never),
        };
        let fence = self.fence.as_ref().map(|(grant, _)| *grant);
        let writes = &mut self.shared.history().writes;
        let id = writes.len();
        writes.push(Write { lifetime, fence, ..Write::new(key.clone(), effect, invoked) });
        let change = match action {
            Action::Delete => Change::Delete { key: bytes(key) },
            _ => Change::Put { key: bytes(key), value: bytes(id.to_string()) },
        };
        (id, (change, expiry))
    }

    fn start_transaction(
        &self,
        writes: Vec<(Change, Expiry)>,
        fence: Option<Fence>,
    ) -> Result<Call> {
        let transaction = self.client.begin_transaction(options())?;
        fence.map_or(Ok(()), |fence| transaction.fence(fence))?;
        let mut existed = Vec::new();
        for (change, expiry) in writes {
            existed.push(match change {
                Change::Put { key, value } => {
                    transaction.put(key, value, expiry).map(|()| false)?
                }
                Change::Delete { key } => {
                    let found = self.wait(transaction.get(key.clone()))?;
                    transaction.delete(key).map(|()| found.is_some())?
                }
                Change::Add { .. } => unreachable!("only the ledger adds"),
            });
        }
        Ok(Call::Transaction(transaction.finish(true), existed))
    }

    /// Waits for a write call and records its results.
    pub fn finish(&self, Pending { ids, call }: Pending) -> Vec<WriteId> {
        // The result of each write, or `None` for a transaction that had a conflict or was never committed.
        let all = |changed: Vec<Changed>| Some(changed.into_iter().map(Ok).collect());
        let results: Result<Option<Vec<Result<Changed>>>> = match call {
            Call::Put(call) => self.wait(call).map(|revision| all(vec![Changed::Put { revision }])),
            Call::Delete(call) => {
                self.wait(call).map(|existed| all(vec![Changed::Deleted { existed }]))
            }
            Call::Batch(call) => self.wait(call).map(Some),
            Call::Commit(call) => self.wait(call).map(all),
            // Transactions return no revisions, so only `existed` is known.
            Call::Transaction(call, existed) => self.wait(call).map(|next| {
                let changed = existed.into_iter().map(|existed| Changed::Deleted { existed });
                all(changed.collect()).filter(|_| next.is_none())
            }),
            Call::Failed(error) => {
                assert_allowed(&error);
                Ok(None)
            }
        };
        for (index, id) in ids.iter().enumerate() {
            match &results {
                Ok(Some(results)) => self.record_result(*id, &results[index]),
                Ok(None) => self.shared.history().writes[*id].outcome = Outcome::Aborted,
                Err(error) => self.record_result(*id, &Err(error.duplicate())),
            }
        }
        ids
    }

    fn record_result(&self, id: WriteId, result: &Result<Changed>) {
        let now = machine::elapsed();
        let history = &mut *self.shared.history();
        let write = &mut history.writes[id];
        write.returned = now;
        write.outcome = outcome(result);
        match result {
            Ok(Changed::Put { revision }) => write.revision = Some(*revision),
            Ok(Changed::Deleted { existed: false }) if write.effect == Effect::Delete => {
                write.effect = Effect::Nothing;
            }
            Ok(_) => {}
            Err(error) => {
                assert_allowed(error);
                let refused = match write.lifetime {
                    Lifetime::Lease(grant) if is_ended_lease(error) => Some(grant),
                    _ => write.fence.filter(|_| is_lost_lock(error)),
                };
                if let Some(grant) = refused {
                    history.grants[grant].refused.get_or_insert(now);
                }
            }
        }
    }

    /// Reads keys linearizably.
    pub fn read(&self, keys: &[Key]) {
        let invoked = machine::elapsed();
        let entries = self.wait(self.client.get_many(keys.iter().map(bytes).collect(), options()));
        for (key, entry) in keys.iter().zip(entries.unwrap_or_default()) {
            let Ok(entry) = entry.inspect_err(assert_allowed) else { continue };
            let (value, revision) =
                entry.map_or((None, 0), |entry| (Some(decode(&entry.value)), entry.revision));
            self.shared.history().reads.push(Read { key: key.clone(), invoked, value, revision });
        }
    }
}

pub fn options() -> CallOptions {
    with_timeout(CALL_TIMEOUT)
}

pub fn decode(value: &Bytes) -> WriteId {
    text(value).parse().unwrap()
}

fn is_ended_lease(error: &Error) -> bool {
    error.kind() == Kind::NotFound && error.to_string().contains("lease")
}

fn is_lost_lock(error: &Error) -> bool {
    error.kind() == Kind::Conflict && error.to_string().contains("lock")
}

/// A holder's node may close while it makes calls.
fn assert_allowed(error: &Error) {
    let caused = matches!(error.kind(), Kind::Conflict | Kind::Closed | Kind::Cancelled);
    assert!(caused || is_expected(error) || is_ended_lease(error), "coordination: {error}");
}
