//! Size and count limits. Exceeding one returns a typed error that names it.

use std::time::Duration;

use bytes::Bytes;

use super::error::{Error, Kind, Result};

/// Maximum key size in bytes. A key has at least one byte.
pub const KEY_BYTES: usize = 16 * 1024;
/// Maximum value size in bytes. A value may be empty.
pub const VALUE_BYTES: usize = 8 * 1024 * 1024;
/// Maximum batch size in bytes.
pub const BATCH_BYTES: usize = 16 * 1024 * 1024;
/// Maximum operations per batch.
pub const BATCH_OPERATIONS: usize = 10_000;
/// Maximum keys per multi-key read.
pub const READ_KEYS: usize = 10_000;
/// Maximum ranges that a transaction checks.
pub const TRANSACTION_RANGES: usize = 256;
/// Maximum bytes of a transaction's range checks, times the number of partitions.
pub const TRANSACTION_RANGE_BYTES: usize = 4 * 1024 * 1024;
/// Maximum bytes of prepared transactions per partition, plus one transaction. Further ones wait.
pub const PREPARED_BYTES: usize = 16 * 1024 * 1024;
/// The longest TTL: 100 years.
pub const LONGEST_TTL: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// The shortest TTL of a lease or a lock.
pub const LEAST_RENEWED_TTL: Duration = Duration::from_millis(100);
/// Maximum leases per partition. Not configurable, because all replicas must apply the same limit.
pub const LEASES_PER_PARTITION: usize = 64 * 1024;
/// Maximum bytes of watched keys and prefixes per partition, counting 128 more for each.
pub const SUBSCRIPTION_BYTES: usize = 8 * 1024 * 1024;
/// Maximum open watches per client.
pub const WATCHES: usize = 64 * 1024;
/// Maximum keys and prefixes that one poll for changes names.
pub const POLL_FILTERS: usize = 256;
/// Maximum response size of a multi-key read, in bytes.
pub const ANSWER_BYTES: usize = 256 * 1024 * 1024;
/// Maximum size of a scan page in bytes, unless its first pair alone is larger.
pub const PAGE_BYTES: usize = 1024 * 1024;
/// The bytes that a scan first requests, divided among its partitions. A cached page up to this size is read on an async
/// thread.
#[doc(hidden)]
pub const FIRST_PAGES_BYTES: usize = 64 * 1024;
/// Maximum pairs per scan page.
pub const PAGE_PAIRS: usize = 10_000;
/// Maximum gets and pages in one batch of reads. Part of the wire protocol.
#[doc(hidden)]
pub const READ_BATCH: usize = 256;
/// The largest message between two processes, in bytes.
pub const MESSAGE_BYTES: usize = 20 * 1024 * 1024;
/// Bytes of requests a node holds in flight at once.
pub const INFLIGHT_BYTES: usize = 256 * 1024 * 1024;
/// Maximum sessions per partition at feature level 0. Not configurable, because all replicas must
/// apply the same limit.
pub const SESSIONS_PER_PARTITION: usize = 10_000;
/// Maximum sessions per partition from feature level 1.
pub const MANY_SESSIONS_PER_PARTITION: usize = 256 * 1024;
/// Maximum cached responses per session and partition.
pub const ANSWERS_PER_SESSION: usize = 64 * 1024;
/// Maximum bytes of cached responses per partition, plus one response. Doubled from feature level
/// 1.
pub const ANSWERS_BYTES: usize = 32 * 1024 * 1024;
/// How far a command's deadline may be ahead of log time, in milliseconds: one day for the longest
/// call, 300 s to deduplicate its retries, and 300 s for clock skew.
pub const DEADLINE_MS: u64 = (24 * 3600 + 600) * 1000;
/// Partitions of a cluster: a power of two from 1 to this.
pub const PARTITIONS: u16 = 4096;
/// An `auto` cluster admits as much as one with this many partitions, and splits up to as many for its load.
#[doc(hidden)]
pub const DEFAULT_PARTITIONS: u16 = 8;
/// Partition ids are below this, so a partition holds at least 1/8192 of the tokens.
#[doc(hidden)]
pub const PARTITION_IDS: u16 = 16 * 1024;
/// Maximum virtual nodes of a member of weight 1.
pub const VNODES: u32 = 4096;
/// Maximum replication factor.
pub const REPLICATION_FACTOR: u8 = 9;

/// The limits in force on a node or client: the constants above, or less.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Key size in bytes. Default and maximum: 16 KiB.
    pub key_bytes: usize,
    /// Value size in bytes. Default and maximum: 8 MiB.
    pub value_bytes: usize,
    /// Bytes of requests in flight. Default and maximum: 256 MiB.
    pub inflight_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { key_bytes: KEY_BYTES, value_bytes: VALUE_BYTES, inflight_bytes: INFLIGHT_BYTES }
    }
}

impl Limits {
    /// Checks that no limit is above its ceiling or zero.
    ///
    /// # Errors
    /// `InvalidArgument` naming the limit.
    pub fn validate(&self) -> Result<()> {
        let all = [
            ("key_bytes", self.key_bytes, KEY_BYTES),
            ("value_bytes", self.value_bytes, VALUE_BYTES),
            ("inflight_bytes", self.inflight_bytes, INFLIGHT_BYTES),
        ];
        for (name, value, max) in all {
            if value == 0 || value > max {
                return Err(Error::invalid_argument("limit out of range")
                    .with("limit", name)
                    .with("value", value)
                    .with("most", max));
            }
        }
        Ok(())
    }

    /// Checks a key.
    ///
    /// # Errors
    /// `InvalidArgument` for an empty key, `TooLarge` for one above the limit.
    pub fn check_key(&self, key: &[u8]) -> Result<()> {
        if key.is_empty() {
            return Err(Error::invalid_argument("key is empty")
                .with("least", "1 byte")
                .with("most", self.key_bytes));
        }
        too_large("key is too large", key.len(), self.key_bytes)
    }

    /// Checks a value.
    ///
    /// # Errors
    /// `TooLarge` for one above the limit.
    pub fn check_value(&self, value: &[u8]) -> Result<()> {
        too_large("value is too large", value.len(), self.value_bytes)
    }

    /// Checks the keys of one call.
    ///
    /// # Errors
    /// As [`check_key`](Limits::check_key) for each; `TooLarge` for more than `READ_KEYS` of them.
    pub fn check_keys(&self, keys: &[Bytes]) -> Result<()> {
        if keys.len() > READ_KEYS {
            return Err(Error::new(Kind::TooLarge, "too many keys in one call")
                .with("keys", keys.len())
                .with("limit", READ_KEYS));
        }
        keys.iter().try_for_each(|key| self.check_key(key))
    }

    /// Checks a prefix, which may be empty.
    #[doc(hidden)]
    pub fn check_prefix(&self, prefix: &[u8]) -> Result<()> {
        too_large("prefix is too large", prefix.len(), self.key_bytes)
    }

    /// Checks the bounds of a range. The bound just after a key has one byte more than the key.
    #[doc(hidden)]
    pub fn check_range(&self, start: &[u8], end: Option<&[u8]>) -> Result<()> {
        let bytes = start.len().max(end.map_or(0, <[u8]>::len));
        too_large("range bound is too large", bytes, self.key_bytes + 1)
    }
}

/// Checks how many keys a transaction reads or checks, and the bytes that it has read.
#[doc(hidden)]
pub fn check_transaction_reads(keys: usize, bytes: usize) -> Result<()> {
    too_many("transaction reads too many keys; split it, or limit its scans", keys, READ_KEYS)?;
    too_large("transaction reads too much data; split it", bytes, ANSWER_BYTES)
}

/// Checks how many ranges a transaction checks.
#[doc(hidden)]
pub fn check_transaction_ranges(ranges: usize) -> Result<()> {
    too_many("transaction reads too many ranges; split it", ranges, TRANSACTION_RANGES)
}

/// Checks the size of a transaction's range checks, summed over all partitions.
#[doc(hidden)]
pub fn check_transaction_range_bytes(bytes: usize) -> Result<()> {
    let message = "transaction's ranges are too large for the number of partitions; use fewer or shorter ones";
    too_large(message, bytes, TRANSACTION_RANGE_BYTES)
}

/// Checks how many writes a transaction has, and its size.
#[doc(hidden)]
pub fn check_transaction_writes(writes: usize, bytes: usize) -> Result<()> {
    too_many("transaction has too many writes; split it", writes, BATCH_OPERATIONS)?;
    too_large("transaction is too large; split it", bytes, BATCH_BYTES)
}

fn too_many(message: &'static str, count: usize, limit: usize) -> Result<()> {
    if count > limit {
        return Err(Error::new(Kind::TooLarge, message).with("count", count).with("limit", limit));
    }
    Ok(())
}

pub(super) fn too_large(message: &'static str, bytes: usize, limit: usize) -> Result<()> {
    if bytes > limit {
        return Err(Error::new(Kind::TooLarge, message).with("bytes", bytes).with("limit", limit));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_and_value_limits_are_enforced() {
        let limits = Limits::default();
        assert!(limits.check_key(&vec![0; KEY_BYTES]).is_ok());
        assert_eq!(limits.check_key(b"").unwrap_err().kind(), Kind::InvalidArgument);
        let error = limits.check_key(&vec![0; KEY_BYTES + 1]).unwrap_err();
        assert_eq!(error.kind(), Kind::TooLarge);
        assert_eq!(error.to_string(), "key is too large bytes=`16385` limit=`16384`");
        assert!(limits.check_value(b"").is_ok());
        assert_eq!(
            limits.check_value(&vec![0; VALUE_BYTES + 1]).unwrap_err().kind(),
            Kind::TooLarge
        );
    }

    #[test]
    fn limits_can_only_be_lowered() {
        let limits = Limits { key_bytes: KEY_BYTES + 1, ..Limits::default() };
        assert_eq!(limits.validate().unwrap_err().kind(), Kind::InvalidArgument);
        assert!(Limits { key_bytes: 64, ..Limits::default() }.validate().is_ok());
    }
}
