//! Checks the recorded history for consistency, and that all replicas agree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::{Call, check};
use kvcore::api::Bytes;
use kvcore_node::RingStatus;
use kvcore_state::metadata::{self, State};
use kvcore_storage::engine::{Engine, Family, SingleFileEngine, View, keys};
use kvcore_types::{GroupId, NodeId, PartitionId};

use crate::clients::HistoryEntry;
use crate::machine::HostId;
use crate::nodes::{PLAIN_PARTITION, address, data_dir};

/// Checks linearizability, treating the keys of each round and partition as one object.
pub fn linearizable(history: &[HistoryEntry]) -> Result<(), String> {
    let mut histories = BTreeMap::<_, Vec<_>>::new();
    for entry in history {
        histories.entry((entry.round, entry.partition)).or_default().push(entry.operation);
    }
    for ((round, partition), operations) in histories {
        check(&operations)
            .map_err(|reason| format!("round {round}, partition {partition}: {reason}"))?;
    }
    Ok(())
}

/// Checks that write revisions are unique and increasing, and that each partition's final revision in `last` matches its
/// number of writes. There is no upper bound where transactions also write, or unless the counters are `exact`:
/// declaring a key group raises them. If an initial partition has `split`, its revisions are unique but ordered only per key.
pub fn exactly_once(
    history: &[HistoryEntry],
    last: &[u64],
    exact: bool,
    split: &dyn Fn(usize) -> bool,
) -> Result<(), String> {
    for (partition, last) in last.iter().enumerate() {
        let entries: Vec<&HistoryEntry> =
            history.iter().filter(|entry| entry.partition == partition).collect();
        let mut revisions = BTreeSet::new();
        for entry in &entries {
            if entry.revision.is_some_and(|revision| !revisions.insert(revision)) {
                return Err(format!(
                    "partition {partition}: a revision was assigned twice: {entry:?}"
                ));
            }
        }
        if split(partition) {
            let mut by_key = BTreeMap::<_, Vec<&HistoryEntry>>::new();
            for entry in entries {
                if let Call::Put(key, _) | Call::Swap { key, .. } = entry.operation.call {
                    by_key.entry((entry.round, key)).or_default().push(entry);
                }
            }
            by_key.values().try_for_each(|writes| ordered(partition, writes))?;
            continue;
        }
        ordered(partition, &entries)?;
        let applied = |entry: &&&HistoryEntry| match entry.operation.call {
            Call::Delete(_, found) => found == Some(true),
            _ => entry.revision.is_some(),
        };
        let unknown = |entry: &&&HistoryEntry| entry.operation.returned.is_none();
        let acknowledged = entries.iter().filter(applied).count();
        let unknown = entries.iter().filter(unknown).count();
        let max = if exact && partition == PLAIN_PARTITION {
            (acknowledged + unknown) as u64
        } else {
            u64::MAX
        };
        if !(acknowledged as u64..=max).contains(last) {
            return Err(format!(
                "partition {partition} counts {last} changes: {acknowledged} were acknowledged, {unknown} are unknown"
            ));
        }
    }
    Ok(())
}

/// Checks that a write has a higher revision than all writes that completed before it began.
fn ordered(partition: usize, entries: &[&HistoryEntry]) -> Result<(), String> {
    let mut started: Vec<_> = entries.iter().filter(|entry| entry.revision.is_some()).collect();
    let mut done = started.clone();
    started.sort_by_key(|entry| entry.operation.invoked);
    done.sort_by_key(|entry| entry.operation.returned);
    let mut done = done.into_iter().peekable();
    let mut before = 0;
    for entry in started {
        while let Some(earlier) =
            done.next_if(|earlier| earlier.operation.returned < Some(entry.operation.invoked))
        {
            before = before.max(earlier.revision.unwrap_or_default());
        }
        if entry.revision < Some(before) {
            return Err(format!("partition {partition}: {before} came before {entry:?}"));
        }
    }
    Ok(())
}

/// Checks that no member holds more than 1.1 times its share of all replicas, plus one.
pub fn balanced(ring: &RingStatus) -> Result<(), String> {
    let all: usize = ring.nodes.iter().map(|node| node.replicas).sum();
    // In tenths of a replica; all weights are the same here.
    let max = 11 * all / ring.nodes.len().max(1) + 10;
    match ring.nodes.iter().find(|node| node.replicas * 10 > max) {
        Some(overloaded) => {
            Err(format!("{} holds {} of {all} replicas", overloaded.address, overloaded.replicas))
        }
        None => Ok(()),
    }
}

/// Checks the replica ids stored on each host against the newest cluster metadata. Returns the number of matches.
pub fn replica_ids(hosts: &[HostId]) -> Result<usize, String> {
    let views = hosts.iter().map(|host| view(*host)).collect::<Result<Vec<_>, _>>()?;
    let states = views.iter().map(|view| metadata::stored(view.as_ref()));
    let states = states.collect::<Result<Vec<State>, _>>().map_err(|error| error.to_string())?;
    let state =
        states.iter().max_by_key(|state| state.epoch()).ok_or("no cluster metadata found")?;
    let mut matching = 0;
    for (host, view) in hosts.iter().zip(&views) {
        let member = state.members.values().find(|member| member.address == address(*host));
        let Some(member) = member else { return Err(format!("{host} is not a member")) };
        for partition in state.table.layout.leaves() {
            let key = keys::replica(GroupId::Partition(partition));
            let stored = view.get(Family::Meta, &key).map_err(|error| error.to_string())?;
            matching +=
                usize::from(check_replica_id(state, partition, member.node, stored.as_deref())?);
        }
    }
    Ok(matching)
}

/// Whether a node holds the replica of a partition that is expected there.
///
/// # Errors
/// If it holds another one.
fn check_replica_id(
    state: &State,
    partition: PartitionId,
    node: NodeId,
    stored: Option<&[u8]>,
) -> Result<bool, String> {
    let id = |bytes: &[u8]| bytes.try_into().map_or(u64::MAX, u64::from_le_bytes);
    let stored = stored.map(id);
    let expected = state.hosted(partition, node).map(|id| id.0);
    let incoming = state.moves.get(&partition).is_some_and(|step| step.adds_replica_on(node));
    match expected {
        // Leftovers of a removed replica are harmless and are deleted eventually.
        None => Ok(false),
        Some(_) if stored == expected => Ok(true),
        // The run ended before the move reached this node, which has no replica or leftovers of an earlier one.
        Some(_) if incoming && stored < expected => Ok(false),
        Some(expected) => {
            Err(format!("partition {partition} on node {node}: {stored:?}, not {expected}"))
        }
    }
}

fn view(host: HostId) -> Result<Arc<dyn View>, String> {
    let dir = format!("{}/state", data_dir(host));
    let engine =
        SingleFileEngine::open(dir.as_ref()).map_err(|error| format!("{host}: {error}"))?;
    engine.view().map_err(|error| format!("{host}: {error}"))
}

/// The contents and applied log position of a replica.
#[derive(Clone, PartialEq)]
struct ReplicaState {
    host: HostId,
    partition: PartitionId,
    applied: Bytes,
    pairs: Vec<(Bytes, Bytes)>,
}

/// Checks that replicas of a partition at the same applied position are identical. Returns the number of comparisons.
pub fn identical(hosts: &[HostId]) -> Result<usize, String> {
    let mut all = Vec::new();
    for host in hosts {
        let view = view(*host)?;
        for (group, _) in keys::replicas(view.as_ref()).map_err(|error| error.to_string())? {
            let GroupId::Partition(partition) = group else { continue };
            let Ok(Some(applied)) = view.get(Family::Meta, &keys::applied(group)) else { continue };
            let scan = |family, range| {
                let found = view.scan(family, range, false, usize::MAX, usize::MAX);
                found.map_err(|error| error.to_string())
            };
            let mut pairs = scan(Family::Data, keys::data_range(group))?;
            pairs.extend(scan(Family::Meta, keys::records_range(group))?);
            all.push(ReplicaState { host: *host, partition, applied, pairs });
        }
    }
    compare(&all)
}

fn compare(all: &[ReplicaState]) -> Result<usize, String> {
    let mut known = BTreeMap::new();
    let mut compared = 0;
    for entry in all {
        match known.get(&(entry.partition, &entry.applied)) {
            None => drop(known.insert((entry.partition, &entry.applied), entry)),
            Some(other) if other.pairs == entry.pairs => compared += 1,
            Some(other) => {
                let ReplicaState { host, partition, .. } = entry;
                return Err(format!("partition {partition} differs on {host} and {}", other.host));
            }
        }
    }
    Ok(compared)
}

// `cluster::check` has its own tests with non-linearizable histories.
#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster::Operation;
    use kvcore_node::NodeLoad;
    use kvcore_state::metadata::Move;
    use kvcore_state::placement::{Replica, Table};
    use kvcore_types::ReplicaId;

    use super::*;
    use crate::nodes::PARTITIONS;

    /// A put that starts at `second` and takes one second.
    fn put(second: u64, revision: Option<u64>) -> HistoryEntry {
        let invoked = Duration::from_secs(second);
        let returned = revision.map(|_| invoked + Duration::from_secs(1));
        let operation = Operation { call: Call::Put(0, second), invoked, returned };
        HistoryEntry { round: 0, partition: PLAIN_PARTITION, operation, revision }
    }

    #[test]
    fn rejects_duplicated_and_lost_writes() {
        let history = [put(1, Some(1)), put(3, None), put(5, Some(3))];
        let with_transactions = history.map(|entry| HistoryEntry { partition: 0, ..entry });
        assert_eq!(exactly_once(&with_transactions, &[9], true, &|_| false), Ok(()));
        assert!(exactly_once(&with_transactions, &[1], true, &|_| false).is_err());
        let after_split = |history: &[HistoryEntry]| {
            exactly_once(history, &[0; PARTITIONS as usize], true, &|_| true)
        };
        assert_eq!(after_split(&history), Ok(()));
        assert!(after_split(&[put(1, Some(4)), put(3, Some(2))]).is_err());
        let exactly_once = |history: &[HistoryEntry], last: &[u64; 1]| {
            exactly_once(history, &[last[0]; PARTITIONS as usize], true, &|_| false)
        };
        assert_eq!(exactly_once(&history, &[3]), Ok(()));
        assert_eq!(exactly_once(&history, &[2]), Ok(()), "the second put has an unknown outcome");
        assert!(exactly_once(&history, &[1]).unwrap_err().contains("counts 1 changes: 2 were"));
        assert!(exactly_once(&history, &[4]).unwrap_err().contains("counts 4 changes: 2 were"));
        let twice = [put(1, Some(1)), put(3, Some(1))];
        assert!(exactly_once(&twice, &[2]).unwrap_err().contains("assigned twice"));
        let decreasing = [put(1, Some(2)), put(3, Some(1))];
        assert!(exactly_once(&decreasing, &[2]).unwrap_err().contains("2 came before"));
    }

    #[test]
    fn rejects_an_overloaded_node() {
        let ring = |held: [usize; 5]| {
            let nodes = held.map(|replicas| NodeLoad { replicas, ..NodeLoad::default() });
            RingStatus { nodes: nodes.to_vec(), ..RingStatus::default() }
        };
        assert_eq!(balanced(&ring([3, 3, 2, 2, 2])), Ok(()));
        assert!(balanced(&ring([4, 2, 2, 2, 2])).is_err());
    }

    #[test]
    fn rejects_a_stale_replica_id() {
        let partition = PartitionId(0);
        let node = NodeId(7);
        let mut state = State::default();
        state.table.clone_from(&Table::empty(1));
        let placed = state.table.assignment_mut(partition).unwrap();
        placed.replicas = vec![Replica { id: ReplicaId(5), node }];
        let holds = |state: &State, id: u64, on| {
            check_replica_id(state, partition, on, Some(&id.to_le_bytes()))
        };
        assert_eq!(holds(&state, 5, node), Ok(true));
        assert!(holds(&state, 4, node).is_err());
        assert_eq!(holds(&state, 4, NodeId(8)), Ok(false), "no replica is assigned there");
        assert!(check_replica_id(&state, partition, node, None).is_err());
        let add = Some(Replica { id: ReplicaId(6), node: NodeId(8) });
        state.moves.insert(partition, Move { add, remove: None, lost: false });
        assert_eq!(
            check_replica_id(&state, partition, NodeId(8), None),
            Ok(false),
            "the move is in flight"
        );
        assert_eq!(holds(&state, 4, NodeId(8)), Ok(false), "an earlier replica remains");
        assert!(holds(&state, 7, NodeId(8)).is_err());
    }

    #[test]
    fn rejects_diverged_replicas() {
        let held = |host, applied: &'static str, value: &'static str| ReplicaState {
            host,
            partition: PartitionId(0),
            applied: applied.into(),
            pairs: vec![("key".into(), value.into())],
        };
        let first = held(1, "20", "new");
        let second = held(2, "20", "new");
        let behind = held(3, "19", "old");
        assert_eq!(compare(&[first.clone(), second.clone(), behind]), Ok(1));
        assert!(compare(&[first, second, held(3, "20", "old")]).is_err());
    }
}
