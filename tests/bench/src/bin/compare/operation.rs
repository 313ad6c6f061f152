//! The operations, keys and values, which are identical for all systems.

use std::cell::Cell;
use std::io::Write;

use bytes::Bytes;
use kvcore::api::Consistency;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use crate::zipf::Zipf;

/// Random bytes of which keys and values are parts, so that no call has to make any.
const NOISE: usize = 2 << 20;

/// A prime, so that steps of it come to many different keys before they come to one again.
const STRIDE: u64 = 1009;

const KEY_BYTES: usize = 100;

/// How many digits a key begins with.
const DIGITS: usize = 12;

/// The prefix of grouped keys. One segment after it names the group.
pub const GROUPS: &str = "g/";
const GROUP_KEYS: u64 = 100;

/// One call, as every system has it.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Sets the value of a key.
    Put(Bytes, Bytes),
    /// Sets the values of many keys.
    PutMany(Vec<(Bytes, Bytes)>),
    /// Sets the value of a key that has this revision; 0: that is absent.
    Swap(Bytes, Bytes, u64),
    /// Atomically sets keys, each only if it has the given revision. Returns 0 after a conflict.
    Commit(Vec<(Bytes, Bytes, Option<u64>)>),
    /// Reads a key.
    Get(Bytes, Consistency),
    /// Reads all keys from the first on, up to the second and without it.
    Scan(Bytes, Bytes),
}

/// Keys and values, the same for every system.
pub struct Data {
    /// How many keys there are from the beginning.
    pub keys: u64,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// How many there are by now.
    pub inserted: Cell<u64>,
    /// Those whose leader is in this process.
    pub near: Vec<u64>,
    /// Whether the keys form groups, and each pair or range of keys is within one.
    pub grouped: bool,
    seed: Cell<u64>,
    noise: Bytes,
    popular: Zipf,
}

impl Data {
    pub fn new(keys: u64, value_bytes: usize) -> Data {
        let mut noise = vec![0; NOISE];
        SmallRng::seed_from_u64(7).fill_bytes(&mut noise);
        let (inserted, noise) = (Cell::new(keys), noise.into());
        let popular = Zipf::new(keys);
        Data {
            keys,
            value_bytes,
            inserted,
            near: Vec::new(),
            grouped: false,
            seed: Cell::new(0),
            noise,
            popular,
        }
    }

    /// A new seed for each caller. With a repeated seed a load would access exactly the keys that
    /// the previous one left in the caches.
    pub fn next_seed(&self) -> u64 {
        self.seed.replace(self.seed.get() + 1)
    }

    /// A key: its number, and bytes that cannot be compressed.
    pub fn key(&self, nth: u64) -> Bytes {
        let rest = KEY_BYTES - DIGITS;
        let from = scattered(nth, (NOISE - rest) as u64) as usize;
        let mut key = Vec::with_capacity(KEY_BYTES);
        let written = match self.grouped {
            true => write!(key, "{GROUPS}{:07}/{:02}", nth / GROUP_KEYS, nth % GROUP_KEYS),
            false => write!(key, "{nth:0DIGITS$}"),
        };
        written.expect("there is room");
        key.extend_from_slice(&self.noise[from..from + rest]);
        key.into()
    }

    pub fn any_key(&self, chance: &mut SmallRng) -> Bytes {
        self.key(chance.random_range(0..self.keys))
    }

    /// Two different keys, each uniformly at random.
    pub fn two_keys(&self, chance: &mut SmallRng) -> [Bytes; 2] {
        let (base, keys) = match self.grouped {
            true => (self.any_group(chance) * GROUP_KEYS, GROUP_KEYS),
            false => (0, self.keys),
        };
        let first = chance.random_range(0..keys);
        [first, (first + chance.random_range(1..keys)) % keys].map(|nth| self.key(base + nth))
    }

    fn any_group(&self, chance: &mut SmallRng) -> u64 {
        chance.random_range(0..self.keys / GROUP_KEYS)
    }

    /// A key that this process can answer for at once.
    pub fn near_key(&self, chance: &mut SmallRng) -> Bytes {
        self.key(self.near[chance.random_range(0..self.near.len())])
    }

    /// So many different keys.
    pub fn any_keys(&self, count: u64, chance: &mut SmallRng) -> Vec<Bytes> {
        let first = chance.random_range(0..self.keys);
        (0..count).map(|nth| self.key((first + nth * STRIDE) % self.keys)).collect()
    }

    /// A key out of those that are there from the beginning, some far more often than others.
    pub fn popular_key(&self, chance: &mut SmallRng) -> Bytes {
        self.key(self.popular(chance))
    }

    fn popular(&self, chance: &mut SmallRng) -> u64 {
        scattered(self.popular.sample(chance), self.keys)
    }

    /// Where so many keys begin and end, the first of them at random. With groups, the range is one whole group.
    pub fn any_range(&self, count: u64, chance: &mut SmallRng) -> (Bytes, Bytes) {
        if self.grouped {
            let group = self.any_group(chance);
            return ['/', '0'].map(|last| Bytes::from(format!("{GROUPS}{group:07}{last}"))).into();
        }
        range(chance.random_range(0..self.keys), count)
    }

    /// The same with a first key that is popular.
    pub fn popular_range(&self, count: u64, chance: &mut SmallRng) -> (Bytes, Bytes) {
        range(self.popular(chance), count)
    }

    /// A key out of all, the latest most often. It may be on its way there.
    pub fn recent_key(&self, chance: &mut SmallRng) -> Bytes {
        self.key(self.inserted.get() - 1 - self.popular.sample(chance))
    }

    /// A key that is not there yet.
    pub fn next_key(&self) -> Bytes {
        self.key(self.inserted.replace(self.inserted.get() + 1))
    }

    /// A value that cannot be compressed.
    pub fn value(&self, chance: &mut SmallRng) -> Bytes {
        let from = chance.random_range(0..NOISE - self.value_bytes);
        self.noise.slice(from..from + self.value_bytes)
    }
}

/// What is in front of a key and of the one so many behind it: a range for every system, since etcd counts all keys up to
/// the end of a range, however few are asked for.
fn range(first: u64, count: u64) -> (Bytes, Bytes) {
    let begin = |nth| Bytes::from(format!("{nth:0DIGITS$}"));
    (begin(first), begin(first + count))
}

/// One of so many, always the same for a number, and far from that for the next one.
pub fn scattered(number: u64, of: u64) -> u64 {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(32) % of
}
