//! The increment workload: every addition applies exactly once.
//!
//! Each attempt adds a different power of 4, so one base-4 digit of a counter shows how often that attempt applied,
//! even if its outcome is unknown.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;

use super::history::{Key, Outcome, Record, Values, integer};
use super::workload::{Workload, numbered, subset};

/// The attempts that share a pair of counters.
const DIGITS: u64 = 30;

pub struct Counters;

impl Workload for Counters {
    fn name(&self) -> &'static str {
        "increment"
    }

    fn keys(&self, id: u64) -> (String, Option<Vec<Key>>) {
        numbered(format!("{} {} ", self.name(), id / DIGITS), 2)
    }

    fn update(&self, reads: &Values, id: u64, random: &mut SmallRng) -> Values {
        let keys = subset(reads.keys(), random).into_iter();
        keys.map(|key| (key.clone(), vec![integer(reads, key) + amount(id)])).collect()
    }

    fn increment(&self, id: u64) -> Option<i64> {
        Some(amount(id))
    }

    fn check(&self, history: &[Record], last: &Values) -> Result<(), String> {
        let mut sums = BTreeMap::<&str, i64>::new();
        for record in history {
            for key in record.writes.keys() {
                let amount = integer(&record.writes, key) - integer(&record.reads, key);
                let times = integer(last, key) / amount % 4;
                match (record.outcome, times) {
                    (Outcome::Committed, 1) | (Outcome::Aborted, 0) | (Outcome::Unknown, 0 | 1) => {
                    }
                    _ => return Err(format!("applied {times} times to `{key}`: {record:?}")),
                }
                *sums.entry(key).or_default() += times * amount;
                let misses = |one: &&Record| {
                    one.reads.contains_key(key) && integer(&one.reads, key) & amount == 0
                };
                let mut later =
                    history.iter().filter(|one| one.committed() && record.precedes(one));
                if let Some(reader) = later.find(misses) {
                    return Err(format!("stale read of `{key}`: {reader:?} after {record:?}"));
                }
            }
        }
        for key in last.keys() {
            if integer(last, key) != sums.get(key.as_str()).copied().unwrap_or_default() {
                return Err(format!("`{key}` is not the sum of its additions: {last:?}"));
            }
        }
        check_order(history, last)
    }
}

fn amount(id: u64) -> i64 {
    1 << (2 * (id % DIGITS))
}

/// Checks that each value of a counter contains the additions of all smaller ones, and the final value those of all.
fn check_order(history: &[Record], last: &Values) -> Result<(), String> {
    let mut seen = BTreeMap::<&str, Vec<i64>>::new();
    let written = history.iter().filter(|record| record.committed()).map(|record| &record.writes);
    for values in history.iter().map(|record| &record.reads).chain(written) {
        values.keys().for_each(|key| seen.entry(key).or_default().push(integer(values, key)));
    }
    for (key, mut values) in seen {
        values.sort_unstable();
        values.push(integer(last, key));
        if let Some(pair) = values.windows(2).find(|pair| pair[0] & !pair[1] != 0) {
            return Err(format!("`{key}` had the incompatible values {pair:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history::Outcome::{Aborted, Committed, Unknown};
    use super::super::history::{assert_rejected, record, values};
    use super::*;

    fn add(outcome: Outcome, from: i64, amount: i64) -> Record {
        record((1, 2), outcome, &[("n", &[from])], &[("n", &[from + amount])])
    }

    fn check(history: &[Record], last: i64) -> Result<(), String> {
        Counters.check(history, &values(&[("n", &[last])]))
    }

    #[test]
    fn accepts_an_unknown_increment_that_applies_at_most_once() {
        let unknown = record((1, 2), Unknown, &[], &[("n", &[16])]);
        let history = [add(Committed, 0, 4), add(Committed, 4, 1), add(Aborted, 4, 64), unknown];
        assert_eq!(check(&history, 5), Ok(()));
        assert_eq!(check(&history, 21), Ok(()));
        assert_rejected(check(&history, 37), "applied 2 times");
    }

    #[test]
    fn rejects_lost_repeated_aborted_and_invented_increments() {
        assert_rejected(check(&[add(Committed, 0, 4)], 0), "applied 0 times");
        assert_rejected(check(&[add(Committed, 0, 4)], 8), "applied 2 times");
        assert_rejected(check(&[add(Aborted, 0, 4)], 4), "applied 1 times");
        assert_rejected(check(&[add(Committed, 0, 4)], 5), "not the sum");
    }

    #[test]
    fn rejects_wrong_results() {
        assert_rejected(check(&[add(Committed, 0, 1), add(Committed, 0, 4)], 5), "incompatible");
        let stale = record((3, 4), Committed, &[("n", &[])], &[]);
        assert_rejected(check(&[add(Committed, 0, 1), stale], 1), "stale read");
    }
}
