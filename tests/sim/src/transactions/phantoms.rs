//! The phantom workload: transactions that conflict only through a range read.
//!
//! A transaction scans a range and inserts a new key that holds the highest number found plus 1. It deletes the
//! lowest row if the range is full. Two rows with the same number show that a scan missed an insert.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;

use super::history::{Key, Method, Outcome, Record, Values, integer};
use super::workload::{Workload, key};

/// The most rows in the range.
const ROWS: usize = 4;

pub struct Phantoms;

impl Workload for Phantoms {
    fn name(&self) -> &'static str {
        "phantom"
    }

    fn keys(&self, _: u64) -> (String, Option<Vec<Key>>) {
        (format!("{} ", self.name()), None)
    }

    fn update(&self, reads: &Values, id: u64, _: &mut SmallRng) -> Values {
        let mut writes =
            Values::from([(key(&self.keys(id).0, id as usize), vec![highest(reads) + 1])]);
        if reads.len() >= ROWS {
            writes.extend(self.obsolete(reads).map(|key| (key, Vec::new())));
        }
        writes
    }

    fn obsolete(&self, reads: &Values) -> Option<Key> {
        let lowest = reads.keys().min_by_key(|key| integer(reads, key));
        lowest.filter(|_| reads.len() > 1).cloned()
    }

    fn check(&self, history: &[Record], last: &Values) -> Result<(), String> {
        let mut numbers = BTreeMap::new();
        for (key, row) in inserted(history, last) {
            if let Some(other) = numbers.insert(row, key) {
                return Err(format!("phantom: `{other}` and `{key}` both hold {row:?}"));
            }
            let outcomes = |value: &[i64]| -> Vec<Outcome> {
                let wrote = |one: &&Record| one.writes.get(key).is_some_and(|new| new == value);
                history.iter().filter(wrote).map(|record| record.outcome).collect()
            };
            let none_applied = |all: Vec<Outcome>| all.iter().all(|one| *one == Outcome::Aborted);
            if none_applied(outcomes(row)) {
                return Err(format!("aborted read: `{key}` holds {row:?}"));
            }
            match last.contains_key(key) {
                true if outcomes(&[]).contains(&Outcome::Committed) => {
                    return Err(format!("lost delete of `{key}`"));
                }
                false if none_applied(outcomes(&[])) => {
                    return Err(format!("lost insert of `{key}`"));
                }
                _ => {}
            }
        }
        let atomic = |one: &&Record| matches!(one.method, Method::Transaction | Method::Commit);
        for scan in history.iter().filter(atomic).filter(|record| record.committed()) {
            if scan.reads.len() > ROWS {
                return Err(format!("more than {ROWS} rows in {scan:?}"));
            }
            let missed = |one: &&Record| highest(&one.writes) > highest(&scan.reads);
            if let Some(insert) = history.iter().filter(|one| one.precedes(scan)).find(missed) {
                return Err(format!("stale scan: {scan:?} after {insert:?}"));
            }
        }
        match last.len() {
            ..=ROWS => Ok(()),
            _ => Err(format!("more than {ROWS} rows at the end: {last:?}")),
        }
    }
}

fn highest(rows: &Values) -> i64 {
    rows.values().flatten().copied().max().unwrap_or_default()
}

/// All rows that ever existed. A row is deleted only after it was read, so none is missed.
fn inserted<'a>(history: &'a [Record], last: &'a Values) -> BTreeMap<&'a Key, &'a Vec<i64>> {
    let written = history.iter().filter(|record| record.committed()).map(|record| &record.writes);
    let all = history.iter().map(|record| &record.reads).chain(written).chain([last]);
    all.flatten().filter(|(_, row)| !row.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::history::Outcome::{Aborted, Committed, Unknown};
    use super::super::history::{assert_rejected, record, values};
    use super::*;

    const A: (&str, &[i64]) = ("a", &[1]);
    const B: (&str, &[i64]) = ("b", &[2]);

    fn check(history: &[Record], last: &[(&str, &[i64])]) -> Result<(), String> {
        Phantoms.check(history, &values(last))
    }

    fn insert(outcome: Outcome) -> Record {
        record((1, 2), outcome, &[], &[A])
    }

    fn replace(outcome: Outcome) -> Record {
        record((3, 4), outcome, &[A], &[("a", &[]), B])
    }

    #[test]
    fn accepts_serial_inserts() {
        let history = [insert(Unknown), replace(Unknown)];
        assert_eq!(check(&history, &[A]), Ok(()));
        assert_eq!(check(&history, &[B]), Ok(()));
    }

    #[test]
    fn rejects_two_inserts_that_missed_each_other() {
        let history = [insert(Committed), record((1, 2), Unknown, &[], &[("b", &[1])])];
        assert_rejected(check(&history, &[A, ("b", &[1])]), "phantom");
    }

    #[test]
    fn rejects_aborted_and_lost_writes() {
        assert_rejected(check(&[insert(Aborted)], &[A]), "aborted read");
        assert_rejected(check(&[insert(Committed), replace(Aborted)], &[]), "lost insert");
        assert_rejected(check(&[insert(Committed), replace(Committed)], &[A, B]), "lost delete");
    }

    #[test]
    fn rejects_a_stale_scan() {
        let scan = record((3, 4), Committed, &[], &[]);
        assert_rejected(check(&[insert(Committed), scan], &[A]), "stale scan");
    }

    #[test]
    fn rejects_too_many_rows() {
        let rows = [A, B, ("c", &[3]), ("d", &[4]), ("e", &[5])];
        let mut history = rows.map(|row| record((1, 2), Unknown, &[], &[row])).to_vec();
        assert_rejected(check(&history, &rows), "rows at the end");
        history.push(record((3, 4), Committed, &rows, &[]));
        assert_rejected(check(&history, &rows), "rows in");
    }
}
