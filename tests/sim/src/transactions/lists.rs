//! The list-append workload and its check for strict serializability.
//!
//! Every write appends a unique element to a list. The final list therefore gives the order of all writes to its
//! key, and the length of a list that was read gives the position of the read in that order.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::SmallRng;

use super::graph::{Dependency, Graph};
use super::history::{Key, Outcome, Record, Values};
use super::workload::{Workload, numbered, subset};

const LISTS: usize = 5;

pub struct Lists;

impl Workload for Lists {
    fn name(&self) -> &'static str {
        "list-append"
    }

    fn keys(&self, _: u64) -> (String, Option<Vec<Key>>) {
        numbered(format!("{} ", self.name()), LISTS)
    }

    fn update(&self, reads: &Values, id: u64, random: &mut SmallRng) -> Values {
        let lists = subset(reads, random).into_iter();
        lists.map(|(key, list)| (key.clone(), [list, &[id as i64][..]].concat())).collect()
    }

    fn check(&self, history: &[Record], last: &Values) -> Result<(), String> {
        let writers = writers(history);
        let reads = history.iter().flat_map(|record| &record.reads);
        for (key, list) in reads.chain(last) {
            check_elements(history, &writers, key, list)?;
        }
        let applied = history.iter().map(|record| applied(record, last));
        let applied = applied.collect::<Result<Vec<bool>, String>>()?;
        let Some(cycle) = graph(history, &applied, &writers, last).cycle() else { return Ok(()) };
        let edges: Vec<String> = cycle.iter().map(|(_, edge)| edge.to_string()).collect();
        let records = cycle.iter().map(|(node, _)| format!("\n  {:?}", history[*node]));
        Err(format!("dependency cycle ({}):{}", edges.join(", "), records.collect::<String>()))
    }
}

/// The index of the record that appended each element to each key.
type Writers<'a> = BTreeMap<(&'a str, i64), usize>;

fn writers(history: &[Record]) -> Writers<'_> {
    let mut writers = Writers::new();
    for (index, record) in history.iter().enumerate() {
        for (key, list) in &record.writes {
            writers.extend(list.last().map(|element| ((key.as_str(), *element), index)));
        }
    }
    writers
}

/// Checks that every element of a list was appended once, by an operation that may have committed.
fn check_elements(
    history: &[Record],
    writers: &Writers,
    key: &str,
    list: &[i64],
) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for element in list {
        if !seen.insert(element) {
            return Err(format!("duplicated append: `{key}` has {element} twice: {list:?}"));
        }
        let Some(writer) = writers.get(&(key, *element)).map(|index| &history[*index]) else {
            return Err(format!("`{key}` has {element}, which was never appended: {list:?}"));
        };
        if writer.outcome == Outcome::Aborted {
            return Err(format!("aborted read: `{key}` has {element} from {writer:?}"));
        }
    }
    Ok(())
}

/// Whether an operation took effect. Checks that it did so entirely or not at all, and that no list it read was
/// later replaced.
fn applied(record: &Record, last: &Values) -> Result<bool, String> {
    let kept = |(key, list): &(&Key, &Vec<i64>)| final_list(last, key).starts_with(list);
    let visible = record.writes.iter().any(|write| kept(&write));
    let applied = record.committed() || visible;
    let lost = |anomaly: &str, key: &str| {
        Err(format!("{anomaly}: `{key}` ends as {:?} after {record:?}", final_list(last, key)))
    };
    match record.writes.iter().find(|write| !kept(write)) {
        Some((key, _)) if visible => return lost("partial commit", key),
        Some((key, _)) if applied => return lost("lost append", key),
        _ => {}
    }
    match record.reads.iter().find(|read| !kept(read)) {
        Some((key, _)) => lost("read of a lost append", key),
        None => Ok(applied),
    }
}

fn final_list<'a>(last: &'a Values, key: &str) -> &'a [i64] {
    last.get(key).map_or(&[], Vec::as_slice)
}

/// The dependencies between the operations that took effect.
fn graph(history: &[Record], applied: &[bool], writers: &Writers, last: &Values) -> Graph {
    let mut graph = Graph::new(history.len());
    let writer = |key: &str, element: &i64| writers[&(key, *element)];
    for (key, list) in last {
        for pair in list.windows(2) {
            graph.add(writer(key, &pair[0]), writer(key, &pair[1]), Dependency::WriteWrite);
        }
    }
    let records = || history.iter().enumerate().filter(|(index, _)| applied[*index]);
    for (index, record) in records() {
        for (key, list) in &record.reads {
            if let Some(element) = list.last() {
                graph.add(writer(key, element), index, Dependency::WriteRead);
            }
            if let Some(next) = final_list(last, key).get(list.len()) {
                graph.add(index, writer(key, next), Dependency::ReadWrite);
            }
        }
    }
    for (index, record) in records() {
        for (later, _) in records().filter(|(_, later)| record.precedes(later)) {
            graph.add(index, later, Dependency::RealTime);
        }
    }
    graph
}

#[cfg(test)]
mod tests {
    use super::super::history::Outcome::{Aborted, Committed, Unknown};
    use super::super::history::{assert_rejected, record, values};
    use super::*;

    fn check(history: &[Record], last: &[(&str, &[i64])]) -> Result<(), String> {
        Lists.check(history, &values(last))
    }

    /// Appends 1 to the empty lists `x` and `y`, from second 1 to second 4.
    fn both(outcome: Outcome) -> Record {
        record((1, 4), outcome, &[("x", &[]), ("y", &[])], &[("x", &[1]), ("y", &[1])])
    }

    fn read(time: (u64, u64), reads: &[(&str, &[i64])]) -> Record {
        record(time, Committed, reads, &[])
    }

    const BOTH: &[(&str, &[i64])] = &[("x", &[1]), ("y", &[1])];

    #[test]
    fn accepts_concurrent_operations_in_either_order() {
        let history = [
            both(Committed),
            read((2, 3), &[("x", &[]), ("y", &[])]),
            read((2, 3), BOTH),
            record((2, 6), Committed, BOTH, &[("x", &[1, 2])]),
            read((7, 8), &[("x", &[1, 2])]),
        ];
        assert_eq!(check(&history, &[("x", &[1, 2]), ("y", &[1])]), Ok(()));
    }

    #[test]
    fn accepts_an_unknown_outcome_that_applies_late_or_never() {
        let history = [both(Unknown), read((8, 9), &[("x", &[])])];
        assert_eq!(check(&history, BOTH), Ok(()));
        assert_eq!(check(&history, &[]), Ok(()));
    }

    #[test]
    fn accepts_inconsistent_reads_of_an_aborted_attempt_and_stale_reads() {
        let attempt = record((5, 6), Aborted, &[("x", &[1]), ("y", &[])], &[("y", &[2])]);
        let stale = read((0, 9), &[("x", &[])]);
        assert_eq!(check(&[both(Committed), attempt, stale], BOTH), Ok(()));
    }

    #[test]
    fn rejects_an_aborted_read() {
        assert_rejected(check(&[both(Aborted)], BOTH), "aborted read");
        let attempt = record((2, 3), Aborted, &[("x", &[1])], &[]);
        assert_rejected(check(&[both(Aborted), attempt], &[]), "aborted read");
    }

    #[test]
    fn rejects_lost_appends() {
        assert_rejected(check(&[both(Committed)], &[]), "lost append");
        let overwrite = record((2, 3), Committed, &[("x", &[])], &[("x", &[2])]);
        let first = record((2, 3), Committed, &[("x", &[])], &[("x", &[1])]);
        assert_rejected(check(&[first, overwrite], &[("x", &[2])]), "lost append");
        let history = [both(Unknown), read((2, 3), BOTH)];
        assert_rejected(check(&history, &[]), "read of a lost append");
    }

    #[test]
    fn rejects_duplicated_and_invented_elements() {
        let history = [both(Committed)];
        assert_rejected(check(&history, &[("x", &[1, 1]), ("y", &[1])]), "duplicated append");
        assert_rejected(check(&history, &[("x", &[1, 7]), ("y", &[1])]), "never appended");
    }

    #[test]
    fn rejects_a_partial_commit() {
        for outcome in [Committed, Unknown] {
            assert_rejected(check(&[both(outcome)], &[("x", &[1])]), "partial commit");
        }
    }

    #[test]
    fn rejects_a_write_cycle() {
        let history = [
            record((1, 4), Committed, &[], &[("x", &[1]), ("y", &[2, 1])]),
            record((1, 4), Committed, &[], &[("x", &[1, 2]), ("y", &[2])]),
        ];
        let last: &[(&str, &[i64])] = &[("x", &[1, 2]), ("y", &[2, 1])];
        assert_rejected(check(&history, last), "(write-write, write-write)");
    }

    #[test]
    fn rejects_circular_information_flow() {
        let history = [
            record((1, 4), Committed, &[("y", &[1])], &[("x", &[1])]),
            record((1, 4), Committed, &[("x", &[1])], &[("y", &[1])]),
        ];
        assert_rejected(check(&history, BOTH), "(write-read, write-read)");
    }

    #[test]
    fn rejects_read_skew() {
        let history = [both(Unknown), read((2, 3), &[("x", &[1]), ("y", &[])])];
        assert_rejected(check(&history, BOTH), "(write-read, read-write)");
    }

    #[test]
    fn rejects_write_skew() {
        let write = |key| record((1, 4), Committed, &[("x", &[]), ("y", &[])], &[(key, &[1])]);
        assert_rejected(check(&[write("x"), write("y")], BOTH), "(read-write, read-write)");
    }

    #[test]
    fn rejects_a_read_that_misses_an_acknowledged_append() {
        let history = [both(Committed), read((4, 5), &[("y", &[])])];
        assert_rejected(check(&history, BOTH), "(real-time, read-write)");
    }

    #[test]
    fn rejects_successive_plain_reads_that_see_part_of_a_transaction() {
        let history = [both(Unknown), read((2, 3), &[("x", &[1])]), read((4, 5), &[("y", &[])])];
        assert_rejected(check(&history, BOTH), "(write-read, real-time, read-write)");
    }
}
