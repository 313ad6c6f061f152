//! The record of what the transaction workloads read and wrote.

use std::collections::BTreeMap;
use std::time::Duration;

pub type Key = String;

/// Every stored value is a list of integers. The empty list stands for an absent key.
pub type Value = Vec<i64>;

pub type Values = BTreeMap<Key, Value>;

/// How an operation accesses its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// One attempt of an interactive transaction.
    Transaction,
    /// A one-shot commit that checks the results of earlier plain reads.
    Commit,
    /// A plain put or delete.
    Write,
    Increment,
    /// A plain read of one key. `get_many` and scans give one record per key.
    Read,
    /// The contents of a backup.
    Backup,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Committed,
    /// The writes must never be visible. The reads need not be from one point in time.
    Aborted,
    /// The writes apply at most once, at any time after the invocation.
    Unknown,
}

/// One operation that claims to be atomic.
#[derive(Clone, Debug)]
pub struct Record {
    pub method: Method,
    /// Zero for a stale read, which may return any earlier state.
    pub invoked: Duration,
    pub returned: Duration,
    pub outcome: Outcome,
    /// The values before the operation's own writes.
    pub reads: Values,
    /// An increment without a result has no reads, and its amount here.
    pub writes: Values,
}

impl Record {
    pub fn committed(&self) -> bool {
        self.outcome == Outcome::Committed
    }

    /// Whether this committed before `other` began. No simulated time passes between two calls of one client.
    pub fn precedes(&self, other: &Record) -> bool {
        self.committed() && self.returned <= other.invoked
    }
}

/// The value of a key that holds one integer; 0 if it is absent.
pub fn integer(values: &Values, key: &str) -> i64 {
    values.get(key).and_then(|value| value.first()).copied().unwrap_or_default()
}

/// A transaction that runs from one second to another.
#[cfg(test)]
pub fn record(
    (invoked, returned): (u64, u64),
    outcome: Outcome,
    reads: &[(&str, &[i64])],
    writes: &[(&str, &[i64])],
) -> Record {
    Record {
        method: Method::Transaction,
        invoked: Duration::from_secs(invoked),
        returned: Duration::from_secs(returned),
        outcome,
        reads: values(reads),
        writes: values(writes),
    }
}

#[cfg(test)]
pub fn values(pairs: &[(&str, &[i64])]) -> Values {
    pairs.iter().map(|(key, value)| (key.to_string(), value.to_vec())).collect()
}

/// Asserts that a check failed with a message that contains `anomaly`.
#[cfg(test)]
#[track_caller]
pub fn assert_rejected(result: Result<(), String>, anomaly: &str) {
    assert!(result.as_ref().is_err_and(|reason| reason.contains(anomaly)), "{result:?}");
}
