//! Warnings about calls that are valid but usually a mistake. Each is given once per process.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use crate::tasks::spawn_blocking;
use crate::types::expiry::Fence;
use crate::types::queue::JobId;

/// The longest that a call waits for its warning to be written.
const TIMEOUT: Duration = Duration::from_millis(100);

/// One bit for each warning that was given.
static WARNED: AtomicU32 = AtomicU32::new(0);
static TRY_LOCK_FAILED: AtomicBool = AtomicBool::new(false);

/// A likely mistake. Bindings report those that only they can detect.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Misuse {
    /// The last reference to a held lock was dropped.
    DroppedLock,
    /// The last reference to a live lease was dropped.
    DroppedLease,
    /// A write was explicitly given a null fence.
    NullFence,
    /// A prefix that does not name locks deleted one.
    DeletedLock,
    /// An increment or update without TTL options removed an expiry.
    RemovedExpiry,
    /// A client was closed while it held a lock.
    ClosedWithLock,
    /// A size quota was set on a prefix that looks like a glob.
    GlobInQuota,
    /// A permission was granted on a prefix that looks like a glob.
    GlobInGrant,
    /// A prefix that looks like a glob is watched, or matched no key.
    GlobInPrefix,
    /// A prefix that does not name queues deleted a job.
    DeletedJob,
    /// A consumer waits for a job while an earlier one of its jobs stays claimed.
    UnfinishedJob,
    /// The results of a multi-key call were freed with a failure that was never read.
    IgnoredFailure,
}

impl Misuse {
    pub(crate) fn record_failed_try_lock() {
        TRY_LOCK_FAILED.store(true, Ordering::Relaxed);
    }

    /// The warning for deleting a key without naming it, if it belongs to a lock or a queue.
    pub fn of_deleting(key: &[u8]) -> Option<Misuse> {
        let of_job = || JobId::queue_of(key).map(|_| Misuse::DeletedJob);
        Fence::is_lock_key(key).then_some(Misuse::DeletedLock).or_else(of_job)
    }

    /// The warning. A null fence has none until a `try_lock` has failed, because programs also pass on optional fences.
    pub fn message(self) -> Option<&'static str> {
        Some(match self {
            Misuse::DroppedLock => {
                "a lock or leadership was released because nothing refers to it any more; keep it in a variable until you release it"
            }
            Misuse::DroppedLease => {
                "a lease was revoked, which deletes its keys, because nothing refers to it any more; keep it in a variable until you revoke it"
            }
            Misuse::NullFence if !TRY_LOCK_FAILED.load(Ordering::Relaxed) => return None,
            Misuse::NullFence => {
                "a write is not fenced because its `fence` argument is not a lock; check that the lock was acquired, or omit the argument"
            }
            Misuse::RemovedExpiry => {
                "an increment or update removed the ttl or lease of its key, which is now permanent; pass ttl for a counter that expires, or set keep_ttl to true to keep the expiry, or to false if this is intended"
            }
            Misuse::ClosedWithLock => {
                "a client was closed while it held a lock or leadership, which stays taken until its ttl ends; release it before closing"
            }
            Misuse::GlobInQuota => {
                "`*` is not a wildcard, so this quota limits only keys that have a literal `*` there; set it on a prefix such as `logs/` instead of `logs/*`, and turn this one off"
            }
            Misuse::GlobInGrant => {
                "`*` is not a wildcard, so this grant covers only keys that have a literal `*` there; grant a prefix such as `logs/` instead of `logs/*`, and revoke this one"
            }
            Misuse::GlobInPrefix => {
                "`*` is not a wildcard, so this prefix matches only keys that have a literal `*` there; give a prefix such as `logs/` instead of `logs/*`"
            }
            Misuse::DeletedJob => {
                "a bulk delete removes the jobs of a queue; use delete_prefix_keeping_locks_and_jobs, clear(keep_jobs=True) in Python, or --keep-jobs"
            }
            Misuse::UnfinishedJob => {
                "a consumer waits in claim while a job that it claimed earlier is neither acknowledged nor retried, so no other consumer gets that job; unless another thread is working on it, end each job on every path, or use the queue's worker"
            }
            Misuse::IgnoredFailure => {
                "a multi-key call has failed for some keys, and its answers were freed without a look at those errors; call distkv_answers_check"
            }
            Misuse::DeletedLock => {
                "a bulk delete removes a held lock or leadership, so a second holder can acquire it; use delete_prefix_keeping_locks, clear(keep_locks=True) in Python, or --keep-locks"
            }
        })
    }

    /// As [`warn`](Misuse::warn), inside the runtime.
    pub(crate) async fn warn_async(self) {
        if WARNED.load(Ordering::Relaxed) & (1 << self as u32) == 0 {
            off_runtime(move || self.warn()).await;
        }
    }

    /// Whether a prefix is text with a `*`. In binary keys that byte is nothing special.
    pub(crate) fn is_glob(prefix: &[u8]) -> bool {
        prefix.contains(&b'*')
            && str::from_utf8(prefix).is_ok_and(|text| !text.contains(char::is_control))
    }

    /// Logs the warning the first time. In a program that has not set up logging it writes to stderr, which may block.
    pub fn warn(self) {
        let Some(message) = self.message() else { return };
        let bit = 1 << self as u32;
        if WARNED.fetch_or(bit, Ordering::Relaxed) & bit != 0 {
            return;
        }
        crate::types::os::warn_of_usage(message);
    }
}

/// Writes a warning on a thread that may block, and waits for that for a limited time.
pub(super) async fn off_runtime(warn: impl FnOnce() + Send + 'static) {
    drop(tokio::time::timeout(TIMEOUT, spawn_blocking(warn)).await);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_with_an_asterisk_is_a_glob() {
        for glob in ["*", "logs/*", "user/*/name", "журнал/*"] {
            assert!(Misuse::is_glob(glob.as_bytes()), "{glob}");
        }
        for literal in [&b""[..], b"logs/", b"{tenant}:", b"id/\0\0\0*", b"\xff*"] {
            assert!(!Misuse::is_glob(literal), "{literal:?}");
        }
    }
}
