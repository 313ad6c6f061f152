//! Tracks the allowed values of a key with sequential writes.
//!
//! Writes are numbered from 1, and each value is derived from the key and that number. Write numbers therefore
//! suffice to classify any value read: the last acknowledged one, a later one with unknown outcome, or a
//! violation.

use std::hash::{DefaultHasher, Hash, Hasher};

use kvcore::api::{Bytes, Entry};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const KIB: f64 = 1024.0;
const MIB: usize = 1024 * 1024;

/// The write progress of one key.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// The number of writes started.
    pub started: u64,
    /// The last acknowledged write, or 0 if there is none.
    pub acknowledged: u64,
    /// The revision that the last acknowledged put was given.
    pub revision: u64,
    /// Writes that failed and were guaranteed not to be applied.
    pub refused: Vec<u64>,
}

/// The result of checking a read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Valid,
    /// An acknowledged write is missing.
    Lost(String),
    /// The value was never written, was refused, or has the wrong revision.
    Wrong(String),
}

/// The value that write `number` stores, or `None` for a delete.
///
/// One write in eight deletes. Most values are small, some have up to 64 KiB, some are empty, and one in a
/// thousand has 1 MiB.
pub(crate) fn written(key: &str, number: u64) -> Option<Bytes> {
    if number == 0 {
        return None;
    }
    let mut hasher = DefaultHasher::new();
    (key, number).hash(&mut hasher);
    let mut random = SmallRng::seed_from_u64(hasher.finish());
    if random.random_bool(0.125) {
        return None;
    }
    let bytes = match random.random_range(0..1000) {
        0 => MIB,
        1..50 => 0,
        50..250 => (KIB * 64_f64.powf(random.random())) as usize,
        _ => KIB.powf(random.random()) as usize,
    };
    let mut value = vec![0; bytes];
    random.fill(&mut value[..]);
    Some(value.into())
}

impl History {
    /// Whether the key's value is known.
    pub fn is_certain(&self) -> bool {
        self.pending(self.started).next().is_none()
    }

    /// The writes up to `last` with an unknown outcome, oldest first.
    fn pending(&self, last: u64) -> impl Iterator<Item = u64> {
        (self.acknowledged + 1..=last).filter(|number| !self.refused.contains(number))
    }

    /// Checks a read, given the history before it (`self`) and after it.
    pub fn check_read(&self, after: &History, key: &str, found: Option<&Entry>) -> Verdict {
        let value = found.map(|entry| &entry.value);
        let matches = |number: &u64| written(key, *number).as_ref() == value;
        if matches(&self.acknowledged) {
            return self.check_revision(after, key, found);
        }
        let known = History { refused: after.refused.clone(), ..self.clone() };
        if known.pending(after.started).any(|number| matches(&number)) {
            return Verdict::Valid;
        }
        let acknowledged = self.acknowledged;
        let started = after.started;
        let what = match value {
            Some(value) => format!("{} bytes", value.len()),
            None => "nothing".into(),
        };
        let message =
            format!("{key} has {what}; write {acknowledged} of {started} was acknowledged");
        match (0..acknowledged).rev().find(matches) {
            Some(older) => Verdict::Lost(format!("{message}, and this is from write {older}")),
            None if value.is_none() => Verdict::Lost(message),
            None => Verdict::Wrong(match after.refused.iter().find(|number| matches(number)) {
                Some(refused) => {
                    format!("{message}, and this is write {refused}, which was refused")
                }
                None => format!("{message}, and this was never written"),
            }),
        }
    }

    /// An acknowledged value must keep its revision, unless a later write could have stored the same value.
    fn check_revision(&self, after: &History, key: &str, found: Option<&Entry>) -> Verdict {
        let Some(revision) = found.map(|entry| entry.revision) else { return Verdict::Valid };
        if after.started > self.acknowledged || revision == self.revision {
            return Verdict::Valid;
        }
        let expected = self.revision;
        Verdict::Wrong(format!("{key} has revision {revision}, and was given {expected}"))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    const KEY: &str = "key";

    fn history(acknowledged: u64, started: u64, refused: &[u64]) -> History {
        History { started, acknowledged, revision: 10, refused: refused.to_vec() }
    }

    /// The result of a read after that write.
    fn entry(number: u64) -> Option<Entry> {
        written(KEY, number).map(|value| Entry {
            value,
            revision: 10,
            consistency: kvcore::api::Consistency::Linearizable,
        })
    }

    /// The first four puts with distinct values.
    fn puts() -> Vec<u64> {
        (1..)
            .filter(|number| written(KEY, *number).is_some_and(|value| value.len() > 8))
            .take(4)
            .collect()
    }

    fn delete() -> u64 {
        (1..).find(|number| written(KEY, *number).is_none()).unwrap()
    }

    #[test]
    fn writes_are_varied_and_deterministic() {
        let all: Vec<_> = (1..=5000).map(|number| written(KEY, number)).collect();
        assert_eq!(all[7], written(KEY, 8), "the same each time");
        let count = |of: fn(&Option<Bytes>) -> bool| all.iter().filter(|write| of(write)).count();
        assert!((400..900).contains(&count(|write| write.is_none())));
        let sized = |least: usize, most: usize| {
            let of = |write: &&Option<Bytes>| {
                write.as_ref().is_some_and(|value| (least..=most).contains(&value.len()))
            };
            all.iter().filter(of).count()
        };
        assert!(sized(0, 0) > 100 && sized(1, 1023) > 2000 && sized(1024, 65_535) > 500);
        assert!((1..20).contains(&sized(MIB, MIB)));
        assert_ne!(written("other", 8), written(KEY, 8));
    }

    #[test]
    fn allowed_values_are_accepted() {
        let [one, two, three, four] = puts()[..] else { panic!("four puts") };
        let at = history(two, two, &[]);
        assert_eq!(at.check_read(&at, KEY, entry(two).as_ref()), Verdict::Valid);
        let pending = history(two, four, &[]);
        for number in [two, three, four] {
            assert_eq!(pending.check_read(&pending, KEY, entry(number).as_ref()), Verdict::Valid);
        }
        // Started and acknowledged during the read.
        let before = history(one, one, &[]);
        let after = history(three, three, &[]);
        for number in [one, two, three] {
            assert_eq!(before.check_read(&after, KEY, entry(number).as_ref()), Verdict::Valid);
        }
        let deleted = history(delete(), delete(), &[]);
        assert_eq!(deleted.check_read(&deleted, KEY, None), Verdict::Valid);
        let never = History::default();
        assert_eq!(never.check_read(&never, KEY, None), Verdict::Valid);
    }

    #[test]
    fn violations_are_reported() {
        let [one, two, three, four] = puts()[..] else { panic!("four puts") };
        let at = history(two, three, &[three]);
        let check_read = |found: Option<Entry>| at.check_read(&at, KEY, found.as_ref());
        assert!(
            matches!(check_read(entry(one)), Verdict::Lost(why) if why.contains("from write 1") || one != 1)
        );
        assert!(matches!(check_read(entry(three)), Verdict::Wrong(why) if why.contains("refused")));
        assert!(matches!(check_read(entry(four)), Verdict::Wrong(why) if why.contains("never")));
        if !(1..=three).any(|number| written(KEY, number).is_none()) {
            assert!(matches!(check_read(None), Verdict::Lost(_)));
        }
        let settled = history(two, two, &[]);
        let another = entry(two).map(|entry| Entry { revision: 11, ..entry });
        assert!(matches!(settled.check_read(&settled, KEY, another.as_ref()), Verdict::Wrong(_)));
        let gone = history(two, two, &[]);
        assert!(matches!(gone.check_read(&gone, KEY, None), Verdict::Lost(_)));
    }

    #[test]
    fn an_unknown_outcome_makes_the_value_uncertain() {
        assert!(history(2, 2, &[]).is_certain());
        assert!(history(2, 3, &[3]).is_certain());
        assert!(!history(2, 4, &[3]).is_certain());
    }
}
