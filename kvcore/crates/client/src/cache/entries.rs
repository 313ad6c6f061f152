//! The contents of a read cache: the lease and the entries of each partition. Its times are boot times.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kvcore_rpc::message;
use kvcore_types::{Bug, PartitionId, Revision, injected};

/// The limit of a cache, and of one value in it.
const MAX_BYTES: usize = 16 << 20;
const MAX_VALUE_BYTES: usize = MAX_BYTES / 32;
/// The approximate memory of an entry without its key and value.
const ENTRY_BYTES: usize = 192;
/// For how long the reads of a key that cannot be cached go to the nearest replica again.
const BYPASS: Duration = Duration::from_secs(1);

type Stored = Option<(Bytes, Revision)>;

#[derive(Default)]
pub(super) struct Entries {
    /// The partitions whose lease is being renewed.
    partitions: BTreeMap<PartitionId, Partition>,
    bytes: usize,
    tickets: u64,
}

#[derive(Default)]
struct Partition {
    /// 0 without a lease.
    lease: u64,
    until: Duration,
    /// By the hash of the key.
    entries: HashMap<u64, Entry>,
    /// The reads since the last renewal: whether there was any, and how many keys the cache has answered.
    is_read: AtomicBool,
    hits: AtomicU64,
}

enum Entry {
    /// A read is in flight. An invalidation removes this, so that the reply is not cached.
    Requested {
        ticket: u64,
    },
    Bypassed {
        until: Duration,
    },
    Cached {
        key: Box<[u8]>,
        stored: Stored,
        until: Duration,
        is_read: AtomicBool,
    },
}

/// Why a read has to ask a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Miss {
    /// No task renews the partition's lease.
    Idle,
    /// The reply could not be cached.
    Bypass,
    Absent,
}

/// The reads in flight that may be cached, with the ticket of each key that is not cached yet.
pub(super) struct Request {
    pub(super) lease: u64,
    sent: Duration,
    tickets: Vec<(u64, Option<u64>)>,
}

impl Entry {
    fn bytes(&self) -> usize {
        let Entry::Cached { key, stored, .. } = self else { return ENTRY_BYTES };
        ENTRY_BYTES + key.len() + stored.as_ref().map_or(0, |(value, _)| value.len())
    }
}

/// Loads first, so that concurrent readers do not write to the same cache line.
fn set(flag: &AtomicBool) {
    if !flag.load(Ordering::Relaxed) {
        flag.store(true, Ordering::Relaxed);
    }
}

impl Entries {
    /// The value of a key, if the cache may answer a read that has begun at `now`.
    pub(super) fn get(
        &self,
        partition: PartitionId,
        (hash, wanted): (u64, &[u8]),
        now: Duration,
    ) -> Result<&Stored, Miss> {
        let partition = self.partitions.get(&partition).ok_or(Miss::Idle)?;
        set(&partition.is_read);
        match partition.entries.get(&hash) {
            _ if now >= partition.until => Err(Miss::Bypass),
            Some(Entry::Cached { key, stored, until, is_read })
                if now < *until && **key == *wanted =>
            {
                set(is_read);
                Ok(stored)
            }
            Some(Entry::Bypassed { until }) if now < *until => Err(Miss::Bypass),
            _ => Err(Miss::Absent),
        }
    }

    pub(super) fn count_hits(&self, partition: PartitionId, hits: usize) {
        if let Some(partition) = self.partitions.get(&partition) {
            partition.hits.fetch_add(hits as u64, Ordering::Relaxed);
        }
    }

    /// Call this before sending a read. `None` without a lease.
    pub(super) fn request(
        &mut self,
        partition: PartitionId,
        hashes: impl Iterator<Item = u64>,
        now: Duration,
    ) -> Option<Request> {
        self.evict();
        let partition = self.partitions.get_mut(&partition).filter(|cached| cached.lease != 0)?;
        let tickets = hashes.map(|hash| match partition.entries.get(&hash) {
            Some(Entry::Requested { ticket }) => (hash, Some(*ticket)),
            Some(Entry::Cached { until, .. }) if now < *until => (hash, None),
            _ => {
                self.tickets += 1;
                let old = partition.entries.insert(hash, Entry::Requested { ticket: self.tickets });
                self.bytes = self.bytes + ENTRY_BYTES - old.map_or(0, |old| old.bytes());
                (hash, Some(self.tickets))
            }
        });
        Some(Request { lease: partition.lease, sent: now, tickets: tickets.collect() })
    }

    /// Stores the values of a reply, each for its time in `cache_us`. One whose time is 0 is never served.
    pub(super) fn store(
        &mut self,
        partition: PartitionId,
        request: &Request,
        (keys, values): (&[Bytes], &[message::Value]),
        cache_us: &[i64],
    ) {
        let times = cache_us.iter().copied().chain(std::iter::repeat(0));
        for (((hash, own), (key, value)), time) in
            request.tickets.iter().zip(keys.iter().zip(values)).zip(times)
        {
            self.evict();
            let Some(Partition { entries, .. }) = self.partitions.get_mut(&partition) else {
                return;
            };
            let is_current = matches!(entries.get(hash), Some(Entry::Requested { ticket }) if Some(*ticket) == *own);
            if !is_current && !injected(Bug::CachedOvertakenReply) {
                continue;
            }
            let entry = match time >= 0 && value.value.len() <= MAX_VALUE_BYTES {
                // Copied, because a slice would keep its whole packet in memory.
                true => Entry::Cached {
                    key: key[..].into(),
                    stored: value
                        .found
                        .then(|| (Bytes::copy_from_slice(&value.value), value.revision)),
                    until: request.sent.saturating_add(Duration::from_micros(time.unsigned_abs())),
                    is_read: AtomicBool::new(false),
                },
                false => Entry::Bypassed { until: request.sent + BYPASS },
            };
            self.bytes += entry.bytes();
            self.bytes -= entries.insert(*hash, entry).map_or(0, |old| old.bytes());
        }
    }

    /// Frees a quarter of a full cache, beginning with the entries that were not read since the last eviction.
    fn evict(&mut self) {
        if self.bytes + MAX_VALUE_BYTES < MAX_BYTES {
            return;
        }
        for spares_read in [true, false] {
            for partition in self.partitions.values_mut() {
                partition.entries.retain(|_, entry| {
                    let is_used = match entry {
                        Entry::Cached { is_read, .. } => std::mem::take(is_read.get_mut()),
                        Entry::Requested { .. } | Entry::Bypassed { .. } => false,
                    };
                    let stays = self.bytes <= MAX_BYTES / 4 * 3 || spares_read && is_used;
                    self.bytes -= if stays { 0 } else { entry.bytes() };
                    stays
                });
                partition.entries.shrink_to(2 * partition.entries.len());
            }
        }
    }

    /// Adds a partition without a lease. False if it is there already.
    pub(super) fn add(&mut self, partition: PartitionId) -> bool {
        let is_new = !self.partitions.contains_key(&partition);
        self.partitions.entry(partition).or_default();
        is_new
    }

    /// Applies the reply to a renewal that was sent at `sent`.
    pub(super) fn renew(
        &mut self,
        partition: PartitionId,
        lease: &message::CacheLease,
        sent: Duration,
    ) {
        let Some(partition) = self.partitions.get_mut(&partition) else { return };
        for hash in &lease.invalidated {
            self.bytes -= partition.entries.remove(hash).map_or(0, |entry| entry.bytes());
        }
        partition.lease = lease.lease;
        partition.until = sent.saturating_add(Duration::from_micros(lease.duration_us));
    }

    /// Drops a partition's lease and entries.
    pub(super) fn end_lease(&mut self, partition: PartitionId) {
        let Some(partition) = self.partitions.get_mut(&partition) else { return };
        partition.lease = 0;
        partition.until = Duration::ZERO;
        if !injected(Bug::KeptAfterLease) {
            self.bytes -=
                std::mem::take(&mut partition.entries).values().map(Entry::bytes).sum::<usize>();
        }
    }

    pub(super) fn remove(&mut self, partition: PartitionId) {
        self.end_lease(partition);
        self.partitions.remove(&partition);
    }

    /// Whether the partition was read since the last call, and the number of its hits.
    pub(super) fn take_reads(&self, partition: PartitionId) -> (bool, u64) {
        self.partitions.get(&partition).map_or((false, 0), |cached| {
            (cached.is_read.swap(false, Ordering::Relaxed), cached.hits.swap(0, Ordering::Relaxed))
        })
    }
}

#[cfg(test)]
#[path = "entries_test.rs"]
mod tests;
