//! The node's side of its cache: decides what may be stored, and invalidates it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvcore_runtime::os::SharedMemory;
use kvcore_types::{
    Bug, Clock, Environment, PartitionId, QUEUE_KEYS, ReplicaId, Revision, injected, key_hash,
};
use parking_lot::Mutex;

use crate::LIFETIME;
use crate::reader::{Address, FORMAT, Reader};
use crate::table::{Field, Geometry, Level, Stored, micros, publish};

/// The keys of a section share this many records of their last change.
const BUCKETS: usize = 1024;

/// A node's cache. Clones share it.
#[derive(Clone)]
pub struct Cache(Arc<Shared>);

struct Shared {
    reader: Reader,
    address: Address,
    /// Held during each change of the table.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By their numbers. `None` for a number that is free.
    sections: Vec<Option<Changes>>,
    is_closed: bool,
}

/// When the keys of a section have last changed, in its owner's numbering.
#[derive(Default)]
struct Changes {
    any_key: u64,
    /// Empty until the first invalidation.
    buckets: Vec<u64>,
    revocations: u64,
}

impl Changes {
    fn last_of(&self, hash: u64) -> u64 {
        self.buckets.get(bucket(hash)).map_or(self.any_key, |last| self.any_key.max(*last))
    }
}

fn bucket(hash: u64) -> usize {
    hash as usize % BUCKETS
}

/// The values that one source of invalidations covers. Dropping it removes them.
pub struct Section {
    cache: Cache,
    number: u16,
}

/// How often a section had been revoked at some time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Revocations(u64);

impl Cache {
    /// A cache of about that size, which only this process can read.
    pub fn private(bytes: usize, env: &Environment) -> Cache {
        let geometry = geometry_for(bytes);
        Cache::new(SharedMemory::private(geometry.words()), geometry, env)
    }

    /// A cache that other processes of the same user can [attach](Reader::attach) to.
    ///
    /// # Errors
    /// If the system has no shared memory, or none left.
    pub fn shared(bytes: usize, env: &Environment) -> std::io::Result<Cache> {
        let geometry = geometry_for(bytes);
        Ok(Cache::new(SharedMemory::create(geometry.words())?, geometry, env))
    }

    fn new(memory: SharedMemory, geometry: Geometry, env: &Environment) -> Cache {
        let address = Address { id: env.entropy.next_u64().max(1), segment: memory.segment() };
        let reader = Reader { memory: Arc::new(memory), geometry };
        let table = reader.table();
        table.initialize();
        table.set_field(Field::Format, FORMAT);
        table.set_field(Field::Boot, env.clock.boot().unwrap_or(0));
        table.set_field(Field::RingWords, geometry.ring_words as u64);
        table.set_field(Field::Id, address.id);
        Cache(Arc::new(Shared { reader, address, state: Mutex::default() }))
    }

    /// What another process needs to read it.
    pub fn address(&self) -> Address {
        self.0.address
    }

    /// Read access for the clients in this process.
    pub fn reader(&self) -> Reader {
        self.0.reader.clone()
    }

    /// The values of keys at one instant, for the node itself, which needs no renewal.
    pub fn get_many(&self, keys: &[Bytes], clock: &dyn Clock) -> Option<Vec<Stored>> {
        let now = || Some(micros(clock.monotonic()));
        Some(self.0.reader.table().get_many(keys, Level::Lease, now)?.stored)
    }

    /// Lets readers use the cache for [`LIFETIME`] from `now`, which is a boot time.
    pub fn renew(&self, now: Duration) {
        // Most calls write nothing, so that readers keep the header in their processors' caches.
        if self.0.reader.alive_until() > now + LIFETIME * 9 / 10 {
            return;
        }
        let state = self.0.state.lock();
        if !state.is_closed {
            self.0.reader.table().set_field(Field::AliveUntil, micros(now + LIFETIME));
        }
    }

    /// Whether readers may use the cache at this boot time.
    pub fn is_renewed(&self, now: Duration) -> bool {
        now < self.0.reader.alive_until()
    }

    /// Ends all use by readers, permanently.
    pub fn close(&self) {
        let mut state = self.0.state.lock();
        state.is_closed = true;
        self.0.reader.table().set_field(Field::AliveUntil, 0);
    }

    /// Publishes a partition's replica with its latest term, before a vote of that term can leave; or withdraws it.
    pub fn set_witness(&self, partition: PartitionId, witness: Option<(ReplicaId, u64)>) {
        let word = witness.and_then(|(replica, term)| {
            let replica = u32::try_from(replica.0).ok()?;
            Some(u64::from(replica) << u32::BITS | u64::from(u32::try_from(term).ok()?))
        });
        publish(self.0.reader.table().witnesses.get(usize::from(partition.0)), word.unwrap_or(0));
    }

    /// Adds an empty section, all of whose keys count as changed at `last_change`. `None` if there are too many.
    pub fn add_section(&self, last_change: u64) -> Option<Section> {
        let sections = &mut self.0.state.lock().sections;
        if sections.iter().all(Option::is_some) && sections.len() < self.0.reader.geometry.sections
        {
            sections.push(None);
        }
        let (number, free) = (0..).zip(sections).find(|(_, section)| section.is_none())?;
        *free = Some(Changes { any_key: last_change, ..Changes::default() });
        Some(Section { cache: self.clone(), number })
    }
}

fn geometry_for(bytes: usize) -> Geometry {
    const SMALLEST: usize = 64 * 1024;
    Geometry::new((1 << bytes.max(SMALLEST).ilog2()) / size_of::<u64>())
}

impl Section {
    fn change<T>(&self, action: impl FnOnce(&mut Changes, &Reader) -> T) -> Option<T> {
        let Shared { state, reader, .. } = &*self.cache.0;
        let mut state = state.lock();
        Some(action(state.sections.get_mut(usize::from(self.number))?.as_mut()?, reader))
    }

    /// Removes the keys with these hashes, because the change with this number may alter them.
    pub fn invalidate(&self, change: u64, hashes: &[u64]) {
        self.change(|changes, reader| {
            let table = reader.table();
            changes.buckets.resize(BUCKETS, 0);
            for hash in hashes {
                table.remove(*hash);
                if let Some(last) = changes.buckets.get_mut(bucket(*hash)) {
                    *last = change.max(*last);
                }
            }
        });
    }

    /// As [`invalidate`](Section::invalidate), for all keys.
    pub fn clear(&self, change: u64) {
        self.change(|changes, reader| {
            changes.any_key = change.max(changes.any_key);
            reader.table().clear(self.number);
        });
    }

    /// Stores what a read has found, unless the key may have changed after the change `as_of`, which the read has seen.
    /// The value is served between two boot times: now, and the end of its TTL.
    pub fn store(
        &self,
        as_of: u64,
        key: &[u8],
        stored: Option<(&[u8], Revision)>,
        (now, until): (Duration, Duration),
    ) {
        let hash = key_hash(key);
        // A claim does not name the keys that it changes.
        if hash == QUEUE_KEYS || until <= now {
            return;
        }
        self.change(|changes, reader| {
            if changes.last_of(hash) <= as_of || injected(Bug::CachedOvertakenReply) {
                reader.table().insert(self.number, key, stored, (micros(now), micros(until)));
            }
        });
    }

    /// The boot time until which its values are served.
    pub fn deadline(&self) -> Duration {
        Duration::from_micros(self.cache.0.reader.table().deadline(self.number))
    }

    /// Call this before checking the lease that an [`extend`](Section::extend) relies on.
    pub fn revocations(&self) -> Revocations {
        Revocations(self.change(|changes, _| changes.revocations).unwrap_or(0))
    }

    /// Sets the deadline, unless the section has been revoked since `before`.
    pub fn extend(&self, before: Revocations, deadline: Duration) {
        self.change(|changes, reader| {
            if before == Revocations(changes.revocations) {
                reader.table().set_deadline(self.number, micros(deadline));
            }
        });
    }

    /// Serves no value until the next [`extend`](Section::extend).
    pub fn revoke(&self) {
        self.change(|changes, reader| {
            changes.revocations += 1;
            reader.table().set_deadline(self.number, 0);
        });
    }
}

impl Drop for Section {
    fn drop(&mut self) {
        let Shared { state, reader, .. } = &*self.cache.0;
        let mut state = state.lock();
        reader.table().set_deadline(self.number, 0);
        reader.table().clear(self.number);
        state.sections.get_mut(usize::from(self.number)).map(Option::take);
    }
}

#[cfg(test)]
#[path = "writer_test.rs"]
mod tests;
