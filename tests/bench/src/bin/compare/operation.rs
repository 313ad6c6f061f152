//! The operations, keys and values, which are identical for all systems.

use std::cell::Cell;
use std::io::Write;

use bytes::Bytes;
use kvcore::api::Consistency;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use crate::zipf::Zipf;

/// The size of the random buffer that keys and values are sliced from, so that calls generate no bytes.
const RANDOM_BYTES: usize = 2 << 20;

/// A prime, so that striding visits many keys before it repeats.
const STRIDE: u64 = 1009;

const KEY_BYTES: usize = 100;

/// The length of a key's numeric prefix.
const DIGITS: usize = 12;

/// The prefix of grouped keys. One segment after it names the group.
pub const GROUPS: &str = "g/";
const GROUP_KEYS: u64 = 100;

/// A system-independent operation.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Sets the value of a key.
    Put(Bytes, Bytes),
    /// Sets the values of many keys. In distkv, it is atomic only per partition.
    PutMany(Vec<(Bytes, Bytes)>),
    /// Sets a key if it has this revision; 0 means absent.
    Swap(Bytes, Bytes, u64),
    /// Atomically sets keys, each only if it has the given revision. Returns 0 after a conflict.
    Commit(Vec<(Bytes, Bytes, Option<u64>)>),
    /// Reads a key.
    Get(Bytes, Consistency),
    /// Reads a half-open key range.
    Scan(Bytes, Bytes),
}

/// Keys and values, the same for every system.
pub struct Data {
    /// The initial key count.
    pub keys: u64,
    pub value_bytes: usize,
    /// The current key count.
    pub inserted: Cell<u64>,
    /// The keys whose leader is in this process.
    pub local_keys: Vec<u64>,
    /// Whether the keys form groups, and each pair or range of keys is within one.
    pub grouped: bool,
    seed: Cell<u64>,
    random_bytes: Bytes,
    popular: Zipf,
}

impl Data {
    pub fn new(keys: u64, value_bytes: usize) -> Data {
        let mut random_bytes = vec![0; RANDOM_BYTES];
        SmallRng::seed_from_u64(7).fill_bytes(&mut random_bytes);
        let inserted = Cell::new(keys);
        let random_bytes = random_bytes.into();
        let popular = Zipf::new(keys);
        Data {
            keys,
            value_bytes,
            inserted,
            local_keys: Vec::new(),
            grouped: false,
            seed: Cell::new(0),
            random_bytes,
            popular,
        }
    }

    /// A new seed for each caller. With a repeated seed a load would access exactly the keys that
    /// the previous one left in the caches.
    pub fn next_seed(&self) -> u64 {
        self.seed.replace(self.seed.get() + 1)
    }

    /// The key's number, followed by incompressible bytes.
    pub fn key(&self, nth: u64) -> Bytes {
        let rest = KEY_BYTES - DIGITS;
        let from = hash_to_bucket(nth, (RANDOM_BYTES - rest) as u64) as usize;
        let mut key = Vec::with_capacity(KEY_BYTES);
        let written = match self.grouped {
            true => write!(key, "{GROUPS}{:07}/{:02}", nth / GROUP_KEYS, nth % GROUP_KEYS),
            false => write!(key, "{nth:0DIGITS$}"),
        };
        written.expect("writing to a Vec cannot fail");
        key.extend_from_slice(&self.random_bytes[from..from + rest]);
        key.into()
    }

    pub fn any_key(&self, rng: &mut SmallRng) -> Bytes {
        self.key(rng.random_range(0..self.keys))
    }

    /// Two different keys, each uniformly at random.
    pub fn two_keys(&self, rng: &mut SmallRng) -> [Bytes; 2] {
        let (base, keys) = match self.grouped {
            true => (self.any_group(rng) * GROUP_KEYS, GROUP_KEYS),
            false => (0, self.keys),
        };
        let first = rng.random_range(0..keys);
        [first, (first + rng.random_range(1..keys)) % keys].map(|nth| self.key(base + nth))
    }

    fn any_group(&self, rng: &mut SmallRng) -> u64 {
        rng.random_range(0..self.keys / GROUP_KEYS)
    }

    /// A random key whose leader is in this process.
    pub fn local_key(&self, rng: &mut SmallRng) -> Bytes {
        self.key(self.local_keys[rng.random_range(0..self.local_keys.len())])
    }

    /// `count` distinct keys.
    pub fn any_keys(&self, count: u64, rng: &mut SmallRng) -> Vec<Bytes> {
        let first = rng.random_range(0..self.keys);
        (0..count).map(|nth| self.key((first + nth * STRIDE) % self.keys)).collect()
    }

    /// One of the initial keys, with a Zipfian distribution.
    pub fn popular_key(&self, rng: &mut SmallRng) -> Bytes {
        self.key(self.popular(rng))
    }

    fn popular(&self, rng: &mut SmallRng) -> u64 {
        hash_to_bucket(self.popular.sample(rng), self.keys)
    }

    /// The bounds of `count` keys from a random start. With groups, the range is one whole group.
    pub fn any_range(&self, count: u64, rng: &mut SmallRng) -> (Bytes, Bytes) {
        if self.grouped {
            let group = self.any_group(rng);
            return ['/', '0'].map(|last| Bytes::from(format!("{GROUPS}{group:07}{last}"))).into();
        }
        range(rng.random_range(0..self.keys), count)
    }

    /// The bounds of `count` keys from a Zipfian start.
    pub fn popular_range(&self, count: u64, rng: &mut SmallRng) -> (Bytes, Bytes) {
        range(self.popular(rng), count)
    }

    /// A key skewed towards the newest. Its insert may still be in flight.
    pub fn recent_key(&self, rng: &mut SmallRng) -> Bytes {
        self.key(self.inserted.get() - 1 - self.popular.sample(rng))
    }

    /// A new key to insert.
    pub fn next_key(&self) -> Bytes {
        self.key(self.inserted.replace(self.inserted.get() + 1))
    }

    /// An incompressible value.
    pub fn value(&self, rng: &mut SmallRng) -> Bytes {
        let from = rng.random_range(0..RANDOM_BYTES - self.value_bytes);
        self.random_bytes.slice(from..from + self.value_bytes)
    }
}

/// The bounds of `count` keys. Scans use an end key, because etcd counts all keys in a range regardless of the limit.
fn range(first: u64, count: u64) -> (Bytes, Bytes) {
    let begin = |nth| Bytes::from(format!("{nth:0DIGITS$}"));
    (begin(first), begin(first + count))
}

/// Hashes a number into `0..buckets`.
pub fn hash_to_bucket(number: u64, buckets: u64) -> u64 {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(32) % buckets
}
