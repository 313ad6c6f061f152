//! Checks the recorded history for consistency, and that all replicas agree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::{Call, check};
use kvcore::api::Bytes;
use kvcore::engine::{Engine, Family, View, WholeEngine, keys};
use kvcore::metadata::{self, State};
use kvcore::node::RingStatus;
use kvcore::types::{GroupId, NodeId, PartitionId};

use crate::clients::Seen;
use crate::machine::HostId;
use crate::nodes::{PLAIN_PARTITION, address, data_dir};

/// Judges the keys of each round and partition as a whole.
///
/// # Errors
/// What cannot have happened.
pub fn linearizable(seen: &[Seen]) -> Result<(), String> {
    let mut histories = BTreeMap::<_, Vec<_>>::new();
    for one in seen {
        histories.entry((one.round, one.partition)).or_default().push(one.operation);
    }
    for ((round, partition), operations) in histories {
        check(&operations).map_err(|why| format!("round {round}, partition {partition}: {why}"))?;
    }
    Ok(())
}

/// Judges the revisions that writes were given: each once, later ones larger, and in the end as many as there were
/// writes. `last` is what each partition has come to. Where transactions write too, it has no upper bound.
/// Nor has it unless the counters are `exact`: declaring a key group raises them.
/// In a root that has `split`, revisions are still unique, but are ordered only for each key.
///
/// # Errors
/// What was applied twice, or not at all.
pub fn once(
    seen: &[Seen],
    last: &[u64],
    exact: bool,
    split: &dyn Fn(usize) -> bool,
) -> Result<(), String> {
    for (partition, last) in last.iter().enumerate() {
        let here: Vec<&Seen> = seen.iter().filter(|one| one.partition == partition).collect();
        let mut told = BTreeSet::new();
        for one in &here {
            if one.revision.is_some_and(|revision| !told.insert(revision)) {
                return Err(format!("partition {partition}: a revision was given twice: {one:?}"));
            }
        }
        if split(partition) {
            let mut by_key = BTreeMap::<_, Vec<&Seen>>::new();
            for one in here {
                if let Call::Put(key, _) | Call::Swap { key, .. } = one.operation.call {
                    by_key.entry((one.round, key)).or_default().push(one);
                }
            }
            by_key.values().try_for_each(|writes| ordered(partition, writes))?;
            continue;
        }
        ordered(partition, &here)?;
        let applied = |one: &&&Seen| match one.operation.call {
            Call::Delete(_, found) => found == Some(true),
            _ => one.revision.is_some(),
        };
        let open = |one: &&&Seen| one.operation.returned.is_none();
        let (sure, open) = (here.iter().filter(applied).count(), here.iter().filter(open).count());
        let most =
            if exact && partition == PLAIN_PARTITION { (sure + open) as u64 } else { u64::MAX };
        if !(sure as u64..=most).contains(last) {
            return Err(format!(
                "partition {partition} counts {last} changes: {sure} were acknowledged, {open} left open"
            ));
        }
    }
    Ok(())
}

/// Checks that a write has a higher revision than all that were done before it began.
fn ordered(partition: usize, here: &[&Seen]) -> Result<(), String> {
    let mut begun: Vec<_> = here.iter().filter(|one| one.revision.is_some()).collect();
    let mut done = begun.clone();
    begun.sort_by_key(|one| one.operation.invoked);
    done.sort_by_key(|one| one.operation.returned);
    let (mut done, mut before) = (done.into_iter().peekable(), 0);
    for one in begun {
        while let Some(earlier) =
            done.next_if(|earlier| earlier.operation.returned < Some(one.operation.invoked))
        {
            before = before.max(earlier.revision.unwrap_or_default());
        }
        if one.revision < Some(before) {
            return Err(format!("partition {partition}: {before} came before {one:?}"));
        }
    }
    Ok(())
}

/// Whether no member holds more than it is to: 1.1 times its share of all replicas, and one.
///
/// # Errors
/// Who has too much.
pub fn even(ring: &RingStatus) -> Result<(), String> {
    let all: usize = ring.nodes.iter().map(|node| node.replicas).sum();
    // In tenths of a replica; all weights are the same here.
    let most = 11 * all / ring.nodes.len().max(1) + 10;
    match ring.nodes.iter().find(|node| node.replicas * 10 > most) {
        Some(full) => Err(format!("{} holds {} of {all} replicas", full.address, full.replicas)),
        None => Ok(()),
    }
}

/// Whether each replica that a host is to have is the one that the newest map says, and no earlier one. How many there
/// were.
///
/// # Errors
/// Who has kept an old identity.
pub fn identities(hosts: &[HostId]) -> Result<usize, String> {
    let views = hosts.iter().map(|host| view(*host)).collect::<Result<Vec<_>, _>>()?;
    let maps = views.iter().map(|view| metadata::stored(view.as_ref()));
    let maps = maps.collect::<Result<Vec<State>, _>>().map_err(|error| error.to_string())?;
    let map = maps.iter().max_by_key(|map| map.epoch()).ok_or("there is no map")?;
    let mut right = 0;
    for (host, view) in hosts.iter().zip(&views) {
        let member = map.members.values().find(|member| member.address == address(*host));
        let Some(member) = member else { return Err(format!("{host} is no member")) };
        for partition in map.table.layout.leaves() {
            let key = keys::replica(GroupId::Partition(partition));
            let stored = view.get(Family::Meta, &key).map_err(|error| error.to_string())?;
            right += usize::from(identity(map, partition, member.node, stored.as_deref())?);
        }
    }
    Ok(right)
}

/// Whether a node holds the replica of a partition that is expected there.
///
/// # Errors
/// If it holds another one.
fn identity(
    map: &State,
    partition: PartitionId,
    node: NodeId,
    stored: Option<&[u8]>,
) -> Result<bool, String> {
    let id = |bytes: &[u8]| bytes.try_into().map_or(u64::MAX, u64::from_le_bytes);
    let (stored, wanted) = (stored.map(id), map.hosted(partition, node).map(|id| id.0));
    let on_its_way = map.moves.get(&partition).is_some_and(|step| step.leads_to(node));
    match wanted {
        // What is left of one that has gone is harmless, and deleted by and by.
        None => Ok(false),
        Some(_) if stored == wanted => Ok(true),
        // Everything ended before it had begun there: nothing is there, or what is left of an earlier one.
        Some(_) if on_its_way && stored < wanted => Ok(false),
        Some(wanted) => {
            Err(format!("partition {partition} on node {node}: {stored:?}, not {wanted}"))
        }
    }
}

fn view(host: HostId) -> Result<Arc<dyn View>, String> {
    let dir = format!("{}/state", data_dir(host));
    let engine = WholeEngine::open(dir.as_ref()).map_err(|error| format!("{host}: {error}"))?;
    engine.view().map_err(|error| format!("{host}: {error}"))
}

/// What a replica holds, and up to where in the log that is applied.
#[derive(Clone, PartialEq)]
struct Held {
    host: HostId,
    partition: PartitionId,
    applied: Bytes,
    pairs: Vec<(Bytes, Bytes)>,
}

/// Compares what the replicas of each partition hold, where they have applied the same. How many there were to compare.
///
/// # Errors
/// Which of them differ.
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
            all.push(Held { host: *host, partition, applied, pairs });
        }
    }
    compare(&all)
}

fn compare(all: &[Held]) -> Result<usize, String> {
    let mut known = BTreeMap::new();
    let mut compared = 0;
    for one in all {
        match known.get(&(one.partition, &one.applied)) {
            None => drop(known.insert((one.partition, &one.applied), one)),
            Some(other) if other.pairs == one.pairs => compared += 1,
            Some(other) => {
                let Held { host, partition, .. } = one;
                return Err(format!("partition {partition} differs on {host} and {}", other.host));
            }
        }
    }
    Ok(compared)
}

// That histories are linearizable is checked by `cluster::check`, which has its own wrong ones.
#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster::Operation;
    use kvcore::metadata::Move;
    use kvcore::node::NodeLoad;
    use kvcore::placement::{Replica, Table};
    use kvcore::types::ReplicaId;

    use super::*;
    use crate::nodes::PARTITIONS;

    /// A put that took the second after that one.
    fn put(second: u64, revision: Option<u64>) -> Seen {
        let invoked = Duration::from_secs(second);
        let returned = revision.map(|_| invoked + Duration::from_secs(1));
        let operation = Operation { call: Call::Put(0, second), invoked, returned };
        Seen { round: 0, partition: PLAIN_PARTITION, operation, revision }
    }

    #[test]
    fn a_write_that_was_applied_twice_or_never_is_found() {
        let seen = [put(1, Some(1)), put(3, None), put(5, Some(3))];
        let with_transactions = seen.map(|one| Seen { partition: 0, ..one });
        assert_eq!(once(&with_transactions, &[9], true, &|_| false), Ok(()));
        assert!(once(&with_transactions, &[1], true, &|_| false).is_err());
        let after_split = |seen: &[Seen]| once(seen, &[0; PARTITIONS as usize], true, &|_| true);
        assert_eq!(after_split(&seen), Ok(()));
        assert!(after_split(&[put(1, Some(4)), put(3, Some(2))]).is_err());
        let once = |seen: &[Seen], last: &[u64; 1]| {
            once(seen, &[last[0]; PARTITIONS as usize], true, &|_| false)
        };
        assert_eq!(once(&seen, &[3]), Ok(()));
        assert_eq!(once(&seen, &[2]), Ok(()), "nobody knows of the second one");
        assert!(once(&seen, &[1]).unwrap_err().contains("counts 1 changes: 2 were"));
        assert!(once(&seen, &[4]).unwrap_err().contains("counts 4 changes: 2 were"));
        let twice = [put(1, Some(1)), put(3, Some(1))];
        assert!(once(&twice, &[2]).unwrap_err().contains("given twice"));
        let back = [put(1, Some(2)), put(3, Some(1))];
        assert!(once(&back, &[2]).unwrap_err().contains("2 came before"));
    }

    #[test]
    fn a_node_that_holds_too_much_is_found() {
        let ring = |held: [usize; 5]| {
            let nodes = held.map(|replicas| NodeLoad { replicas, ..NodeLoad::default() });
            RingStatus { nodes: nodes.to_vec(), ..RingStatus::default() }
        };
        assert_eq!(even(&ring([3, 3, 2, 2, 2])), Ok(()));
        assert!(even(&ring([4, 2, 2, 2, 2])).is_err());
    }

    #[test]
    fn an_old_identity_is_found() {
        let (partition, node) = (PartitionId(0), NodeId(7));
        let mut map = State::default();
        map.table.clone_from(&Table::empty(1));
        let placed = map.table.assignment_mut(partition).unwrap();
        placed.replicas = vec![Replica { id: ReplicaId(5), node }];
        let holds =
            |map: &State, id: u64, on| identity(map, partition, on, Some(&id.to_le_bytes()));
        assert_eq!(holds(&map, 5, node), Ok(true));
        assert!(holds(&map, 4, node).is_err());
        assert_eq!(holds(&map, 4, NodeId(8)), Ok(false), "nothing is to run there");
        assert!(identity(&map, partition, node, None).is_err());
        let add = Some(Replica { id: ReplicaId(6), node: NodeId(8) });
        map.moves.insert(partition, Move { add, remove: None, lost: false });
        assert_eq!(identity(&map, partition, NodeId(8), None), Ok(false), "it is on its way");
        assert_eq!(holds(&map, 4, NodeId(8)), Ok(false), "an earlier one is still there");
        assert!(holds(&map, 7, NodeId(8)).is_err());
    }

    #[test]
    fn replicas_that_differ_are_found() {
        let held = |host, applied: &'static str, value: &'static str| Held {
            host,
            partition: PartitionId(0),
            applied: applied.into(),
            pairs: vec![("key".into(), value.into())],
        };
        let [first, second] = [held(1, "20", "new"), held(2, "20", "new")];
        let behind = held(3, "19", "old");
        assert_eq!(compare(&[first.clone(), second.clone(), behind]), Ok(1));
        assert!(compare(&[first, second, held(3, "20", "old")]).is_err());
    }
}
