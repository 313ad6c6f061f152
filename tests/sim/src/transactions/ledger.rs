//! The ledger workload: each commit puts a row and adds one to two counters, so at any instant both equal the number of rows.
//!
//! Readers check that in snapshots. The rows spread over the partitions.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;

use cluster::is_expected;
use kvcore::api::{Bytes, CallOptions, Change, Client, Expiry, Kind, Result};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::{BURST, LIMIT, Outcome, bytes, key, outcome, prefix_scan, text};
use crate::clients::{scan_all, with_timeout};

const ROWS: &str = "ledger row ";

#[derive(Default)]
pub struct Ledger {
    next_row: AtomicUsize,
    acknowledged: Mutex<BTreeSet<String>>,
    /// The rows whose commits have failed for certain.
    aborted: Mutex<BTreeSet<String>>,
    /// The first anomaly.
    anomaly: Mutex<Option<String>>,
    pub snapshots: AtomicU64,
}

impl Ledger {
    /// Runs one random operation.
    pub fn step(&self, client: &Client, random: &mut SmallRng) {
        let result = match random.random_range(0..4) {
            0 => self.report(client, random, CallOptions::default()),
            _ => self.append(client, random),
        };
        if let Err(error) = result {
            assert!(error.kind() == Kind::Conflict || is_expected(&error), "ledger: {error}");
        }
    }

    /// Takes a last snapshot, and returns the first anomaly.
    pub fn check(&self, client: &Client, random: &mut SmallRng) -> Result<(), String> {
        let last = self.report(client, random, with_timeout(LIMIT));
        last.map_err(|error| format!("the final snapshot failed: {error}"))?;
        self.anomaly.lock().unwrap().take().map_or(Ok(()), Err)
    }

    fn append(&self, client: &Client, random: &mut SmallRng) -> Result<()> {
        let row = key(ROWS, self.next_row.fetch_add(1, Ordering::Relaxed));
        let result = if random.random() {
            let mut changes = Vec::from(counter_keys().map(|key| Change::Add { key, by: 1 }));
            changes.push(Change::Put { key: bytes(&row), value: bytes("") });
            changes.shuffle(random);
            client.commit(Vec::new(), changes, CallOptions::default()).wait().map(drop)
        } else {
            client.transact(
                |transaction| {
                    transaction.put(bytes(&row), bytes(""), Expiry::Never)?;
                    counter_keys().into_iter().try_for_each(|key| transaction.add(key, 1))
                },
                CallOptions::default(),
            )
        };
        match outcome(&result) {
            Outcome::Committed => self.acknowledged.lock().unwrap().insert(row),
            Outcome::Aborted => self.aborted.lock().unwrap().insert(row),
            Outcome::Unknown => false,
        };
        result
    }

    /// Reads everything from a snapshot, with pauses in which others write.
    fn report(&self, client: &Client, random: &mut SmallRng, options: CallOptions) -> Result<()> {
        let earlier = self.acknowledged.lock().unwrap().clone();
        let snapshot = client.snapshot(options).wait()?;
        let mut counters = Vec::new();
        for key in counter_keys() {
            let entry = snapshot.get(key, CallOptions::default()).wait()?;
            counters.push(entry.map_or(0, |entry| text(&entry.value).parse().unwrap()));
            thread::sleep(4 * BURST.mul_f64(random.random()));
        }
        let pairs = scan_all(&snapshot, prefix_scan(ROWS))?;
        let rows = BTreeSet::from_iter(pairs.iter().map(|pair| text(&pair.key)));
        self.snapshots.fetch_add(1, Ordering::Relaxed);
        if let Some(anomaly) = anomaly(&rows, &counters, &earlier, &self.aborted.lock().unwrap()) {
            self.anomaly.lock().unwrap().get_or_insert(anomaly);
        }
        Ok(())
    }
}

/// They are in different partitions.
fn counter_keys() -> [Bytes; 2] {
    [0, 1].map(|number| bytes(key("ledger counter ", number)))
}

/// What is wrong with a snapshot that was asked for after the commits of `earlier` had returned.
fn anomaly(
    rows: &BTreeSet<String>,
    counters: &[usize],
    earlier: &BTreeSet<String>,
    aborted: &BTreeSet<String>,
) -> Option<String> {
    if counters.iter().any(|counter| *counter != rows.len()) {
        return Some(format!("a snapshot has {} rows, and the counters {counters:?}", rows.len()));
    }
    if let Some(row) = earlier.difference(rows).next() {
        return Some(format!("a snapshot lacks `{row}`, which was committed before it"));
    }
    let row = aborted.intersection(rows).next()?;
    Some(format!("a snapshot has `{row}`, whose commit failed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn torn_old_and_aborted_states_are_anomalies() {
        let none = BTreeSet::new();
        let one = BTreeSet::from(["row".to_owned()]);
        assert_eq!(anomaly(&one, &[1, 1], &one, &none), None);
        assert!(anomaly(&one, &[1, 2], &none, &none).unwrap().contains("counters"));
        assert!(anomaly(&none, &[0, 0], &one, &none).unwrap().contains("lacks"));
        assert!(anomaly(&one, &[1, 1], &none, &one).unwrap().contains("failed"));
    }
}
