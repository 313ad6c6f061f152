//! The record of the coordination workloads. All times are simulated real time, without drift.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore::api::Revision;

use crate::transactions::{Key, Outcome};

/// An index into [`History::writes`]. It is also the value that a put stores.
pub type WriteId = usize;
/// An index into [`History::grants`].
pub type GrantId = usize;
/// The keys that exist, and their values.
pub type State = BTreeMap<Key, WriteId>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Put,
    Delete,
    /// A delete of an absent key, or a put that a later put of the same call replaced. It has no event.
    Nothing,
}

/// How long the value of a put stays unless another write replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    Unlimited,
    /// At least until `earliest`. It may stay for ever if a `set_ttl` with an unknown outcome removed the TTL.
    Ttl {
        earliest: Duration,
        must_expire: bool,
    },
    Lease(GrantId),
}

/// The change of one key by one call. It is recorded before the call, with an unknown outcome.
#[derive(Clone, Debug)]
pub struct Write {
    pub key: Key,
    pub effect: Effect,
    pub lifetime: Lifetime,
    pub fence: Option<GrantId>,
    pub invoked: Duration,
    pub returned: Duration,
    pub outcome: Outcome,
    /// If the call returned one.
    pub revision: Option<Revision>,
    /// When a later call first found the key absent.
    pub missed: Option<Duration>,
}

impl Write {
    pub fn new(key: Key, effect: Effect, invoked: Duration) -> Write {
        Write {
            key,
            effect,
            lifetime: Lifetime::Unlimited,
            fence: None,
            invoked,
            returned: Duration::MAX,
            outcome: Outcome::Unknown,
            revision: None,
            missed: None,
        }
    }

    pub fn acknowledged_before(&self, time: Duration) -> bool {
        self.outcome == Outcome::Committed && self.returned < time
    }
}

/// A lease, or one acquisition of the lock.
#[derive(Clone, Debug, Default)]
pub struct Grant {
    /// `None` for a lease.
    pub token: Option<Revision>,
    pub invoked: Duration,
    pub returned: Duration,
    /// It must last until then: about one TTL after the invocation, or the last time at which `is_lost` was false, but no
    /// longer than until the holder began to give it up.
    pub held_until: Duration,
    /// When its revocation or release was acknowledged.
    pub ended: Option<Duration>,
    /// When a write was first refused because it had ended.
    pub refused: Option<Duration>,
    /// Whether `is_lost` became true before the holder gave it up.
    pub lost: bool,
}

/// A linearizable read of one key.
#[derive(Clone, Debug)]
pub struct Read {
    pub key: Key,
    pub invoked: Duration,
    pub value: Option<WriteId>,
    /// 0 if the key is absent.
    pub revision: Revision,
}

#[derive(Clone, Debug)]
pub struct Event {
    pub key: Key,
    pub value: Option<WriteId>,
    pub revision: Revision,
    /// The change was applied before this time.
    pub received: Duration,
}

/// One watch, including its continuations from a cursor.
#[derive(Clone, Debug, Default)]
pub struct WatchHistory {
    pub initial: bool,
    pub invoked: Duration,
    pub opened: Duration,
    pub events: Vec<Event>,
    /// The number of events before the synced marker, and when the marker arrived.
    pub synced: Option<(usize, Duration)>,
    /// Whether it was closed before the end of the run.
    pub closed: bool,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    pub writes: Vec<Write>,
    pub grants: Vec<Grant>,
    pub reads: Vec<Read>,
    /// The first is the reference watch, which is opened before all writes and never closed.
    pub watches: Vec<WatchHistory>,
    pub resumes: usize,
    /// The error of the first watch that could not be resumed.
    pub rejected_cursor: Option<String>,
}

impl History {
    /// The events of the reference watch, by key.
    pub fn changes(&self) -> BTreeMap<&str, Vec<&Event>> {
        by_key(&self.watches[0].events)
    }
}

pub fn by_key(events: &[Event]) -> BTreeMap<&str, Vec<&Event>> {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    events.iter().for_each(|event| keys.entry(event.key.as_str()).or_default().push(event));
    keys
}

#[cfg(test)]
pub fn second(number: u64) -> Duration {
    Duration::from_secs(number)
}

#[cfg(test)]
impl History {
    /// Adds a committed change of the key `k` that takes one second, and its event in the reference watch.
    pub fn apply(&mut self, effect: Effect, invoked: u64) -> &mut Write {
        let id = self.writes.len();
        self.emit((effect == Effect::Put).then_some(id), invoked + 1);
        let write = Write::new("k".into(), effect, second(invoked));
        self.writes.push(Write {
            returned: second(invoked + 1),
            outcome: Outcome::Committed,
            ..write
        });
        &mut self.writes[id]
    }

    /// Adds a read of the key `k`.
    pub fn read(&mut self, value: Option<WriteId>, revision: Revision, invoked: u64) {
        self.reads.push(Read { key: "k".into(), invoked: second(invoked), value, revision });
    }

    /// Adds an event of the key `k` to the reference watch.
    pub fn emit(&mut self, value: Option<WriteId>, received: u64) {
        self.watches.resize(self.watches.len().max(1), WatchHistory::default());
        let events = &mut self.watches[0].events;
        let revision = events.len() as u64 + 1;
        events.push(Event { key: "k".into(), value, revision, received: second(received) });
    }
}
