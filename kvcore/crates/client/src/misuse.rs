//! Warnings about calls that are valid but usually a mistake. Each is given once per process.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kvcore_runtime::spawn_blocking;

/// The longest that a call waits for its warning to be written.
const TIMEOUT: Duration = Duration::from_millis(100);

/// One bit for each warning that was given.
static WARNED: AtomicU32 = AtomicU32::new(0);

/// A likely mistake. Bindings report those that only they can detect.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Misuse {
    /// A client was closed while it held a lock.
    ClosedWithLock,
    /// A size quota was set on a prefix that looks like a glob.
    GlobInQuota,
    /// A permission was granted on a prefix that looks like a glob.
    GlobInGrant,
    /// A prefix that looks like a glob is watched, or matched no key.
    GlobInPrefix,
    /// A consumer waits for a job while an earlier one of its jobs stays claimed.
    UnfinishedJob,
    /// The results of a multi-key call were freed with a failure that was never read.
    IgnoredFailure,
}

impl Misuse {
    fn message(self) -> &'static str {
        match self {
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
            Misuse::UnfinishedJob => {
                "a consumer waits in claim while a job that it claimed earlier is neither acknowledged nor retried, so no other consumer gets that job; unless another thread is working on it, end each job on every path, or use the queue's worker"
            }
            Misuse::IgnoredFailure => {
                "a multi-key call has failed for some keys, and its answers were freed without a look at those errors; call distkv_answers_check"
            }
        }
    }

    /// As [`warn`](Misuse::warn), inside the runtime.
    #[doc(hidden)]
    pub async fn warn_async(self) {
        if WARNED.load(Ordering::Relaxed) & (1 << self as u32) == 0 {
            off_runtime(move || self.warn()).await;
        }
    }

    /// Turns off the warnings about globs, for a command whose user has said that the `*` is literal.
    pub fn allow_asterisks() {
        for misuse in [Misuse::GlobInQuota, Misuse::GlobInGrant, Misuse::GlobInPrefix] {
            WARNED.fetch_or(1 << misuse as u32, Ordering::Relaxed);
        }
    }

    /// Whether a prefix is text with a `*`. In binary keys that byte is nothing special.
    #[doc(hidden)]
    pub fn is_glob(prefix: &[u8]) -> bool {
        prefix.contains(&b'*')
            && str::from_utf8(prefix).is_ok_and(|text| !text.contains(char::is_control))
    }

    /// Logs the warning the first time. In a program that has not set up logging it writes to stderr, which may block.
    pub fn warn(self) {
        let bit = 1 << self as u32;
        if WARNED.fetch_or(bit, Ordering::Relaxed) & bit != 0 {
            return;
        }
        kvcore_runtime::os::warn_of_usage(self.message());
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
