//! The bank and write-skew workloads: invariants over the balances of several accounts.
//!
//! An account holds `balance * SCALE + version`, and every write adds 1 to the version. Increments and conditional
//! puts can thus write to an account without changing its balance. An absent account has the balance 0.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::history::{Key, Outcome, Record, Values, integer};
use super::workload::{Workload, numbered};

const SCALE: i64 = 1_000_000;

#[derive(Clone, Copy)]
pub enum Accounts {
    /// Transfers between accounts. The total is always 0.
    Bank,
    /// Either of two accounts may be overdrawn by 1, but not both. A transaction reads both and writes one.
    WriteSkew,
}

impl Accounts {
    fn count(self) -> usize {
        match self {
            Accounts::Bank => 5,
            Accounts::WriteSkew => 2,
        }
    }

    /// Checks the invariant on the values of all accounts.
    pub fn check_total(self, values: &Values) -> Result<(), String> {
        match (self, total(values)) {
            (Accounts::Bank, 0) | (Accounts::WriteSkew, -1..=0) => Ok(()),
            (_, total) => Err(format!("the total is {total}")),
        }
    }
}

impl Workload for Accounts {
    fn name(&self) -> &'static str {
        match self {
            Accounts::Bank => "bank",
            Accounts::WriteSkew => "write-skew",
        }
    }

    fn keys(&self, _: u64) -> (String, Option<Vec<Key>>) {
        numbered(format!("{} ", self.name()), self.count())
    }

    fn update(&self, reads: &Values, _: u64, random: &mut SmallRng) -> Values {
        let mut keys: Vec<&Key> = reads.keys().collect();
        keys.shuffle(random);
        let add = |key: &Key, amount| (key.clone(), vec![integer(reads, key) + amount * SCALE + 1]);
        match (self, &keys[..]) {
            (Accounts::Bank, [from, to, ..]) => {
                let amount = random.random_range(1..100);
                Values::from([add(from, -amount), add(to, amount)])
            }
            (Accounts::WriteSkew, [key, _]) if total(reads) == 0 => Values::from([add(key, -1)]),
            // A total of -2 is not repaired, so the final check finds it.
            (Accounts::WriteSkew, [one, other]) if total(reads) == -1 => {
                Values::from([add(if balance(reads, one) < 0 { one } else { other }, 1)])
            }
            _ => Values::from([add(keys[0], 0)]),
        }
    }

    fn increment(&self, _: u64) -> Option<i64> {
        Some(1)
    }

    fn check(&self, history: &[Record], last: &Values) -> Result<(), String> {
        let committed = || history.iter().filter(|record| record.committed());
        for record in committed().filter(|record| record.reads.len() == self.count()) {
            self.check_total(&record.reads).map_err(|reason| format!("{reason} in {record:?}"))?;
        }
        self.check_total(last).map_err(|reason| format!("{reason} at the end: {last:?}"))?;
        let written = history.iter().flat_map(|record| record.writes.keys());
        let keys: BTreeSet<&Key> = written.chain(last.keys()).collect();
        keys.into_iter().try_for_each(|key| check_versions(history, last, key))
    }
}

fn balance(values: &Values, key: &str) -> i64 {
    integer(values, key).div_euclid(SCALE)
}

fn version(values: &Values, key: &str) -> i64 {
    integer(values, key).rem_euclid(SCALE)
}

fn total(values: &Values) -> i64 {
    values.keys().map(|key| balance(values, key)).sum()
}

/// Checks that each acknowledged write to an account made its own version, and that later reads saw it.
fn check_versions(history: &[Record], last: &Values, key: &str) -> Result<(), String> {
    let writers = |outcome| {
        history.iter().filter(move |one| one.outcome == outcome && one.writes.contains_key(key))
    };
    let mut versions = BTreeMap::new();
    for writer in writers(Outcome::Committed) {
        let written = version(&writer.writes, key);
        if let Some(other) = versions.insert(written, writer) {
            return Err(format!("lost update of `{key}`: {other:?} and {writer:?}"));
        }
        let mut readers = history.iter().filter(|one| one.committed() && writer.precedes(one));
        let stale =
            |one: &&Record| one.reads.contains_key(key) && version(&one.reads, key) < written;
        if let Some(reader) = readers.find(stale) {
            return Err(format!("stale read of `{key}`: {reader:?} after {writer:?}"));
        }
    }
    let acknowledged = versions.len();
    let unknown = writers(Outcome::Unknown).count();
    match version(last, key) as usize {
        applied if (acknowledged..=acknowledged + unknown).contains(&applied) => Ok(()),
        applied => Err(format!(
            "`{key}` has {applied} writes: {acknowledged} were acknowledged, {unknown} are unknown"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::Outcome::{Aborted, Committed, Unknown};
    use super::super::history::{assert_rejected, record, values};
    use super::Accounts::{Bank, WriteSkew};
    use super::*;

    /// Balances after one write.
    const DEBIT: &[i64] = &[1 - SCALE];
    const CREDIT: &[i64] = &[1 + SCALE];
    const TRANSFERRED: &[(&str, &[i64])] = &[("a", DEBIT), ("b", CREDIT)];

    fn transfer(outcome: Outcome) -> Record {
        record((1, 4), outcome, &[("a", &[]), ("b", &[])], TRANSFERRED)
    }

    fn audit(outcome: Outcome, a: &[i64], b: &[i64]) -> Record {
        record((2, 3), outcome, &[("a", a), ("b", b), ("c", &[]), ("d", &[]), ("e", &[])], &[])
    }

    #[test]
    fn accepts_valid_transfers() {
        let history = [
            transfer(Committed),
            audit(Committed, &[], &[]),
            audit(Committed, DEBIT, CREDIT),
            audit(Aborted, DEBIT, &[]),
            record((2, 3), Committed, &[("a", DEBIT)], &[]),
        ];
        assert_eq!(Bank.check(&history, &values(TRANSFERRED)), Ok(()));
        assert_eq!(Bank.check(&[transfer(Unknown)], &values(TRANSFERRED)), Ok(()));
        assert_eq!(Bank.check(&[transfer(Unknown)], &values(&[])), Ok(()));
    }

    #[test]
    fn rejects_a_wrong_total() {
        let history = [transfer(Committed), audit(Committed, DEBIT, &[])];
        assert_rejected(Bank.check(&history, &values(TRANSFERRED)), "the total is -1 in");
        let half = values(&[("b", CREDIT)]);
        assert_rejected(Bank.check(&[transfer(Unknown)], &half), "the total is 1 at the end");
    }

    #[test]
    fn rejects_lost_and_aborted_transfers() {
        let last = values(TRANSFERRED);
        assert_rejected(Bank.check(&[transfer(Committed)], &values(&[])), "has 0 writes: 1 were");
        assert_rejected(Bank.check(&[transfer(Aborted)], &last), "has 1 writes: 0 were");
        let twice = [transfer(Committed), transfer(Committed)];
        assert_rejected(Bank.check(&twice, &last), "lost update");
    }

    #[test]
    fn rejects_a_stale_read() {
        let history = [transfer(Committed), record((5, 6), Committed, &[("b", &[])], &[])];
        assert_rejected(Bank.check(&history, &values(TRANSFERRED)), "stale read");
    }

    #[test]
    fn rejects_write_skew() {
        let overdraw = |key| record((1, 4), Committed, &[("a", &[]), ("b", &[])], &[(key, DEBIT)]);
        assert_eq!(WriteSkew.check(&[overdraw("a")], &values(&[("a", DEBIT)])), Ok(()));
        let last = values(&[("a", DEBIT), ("b", DEBIT)]);
        assert_rejected(WriteSkew.check(&[overdraw("a"), overdraw("b")], &last), "the total is -2");
    }
}
