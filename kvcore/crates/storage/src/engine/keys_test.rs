//! Tests of the key layout.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::engine::{Batch, Engine, MemoryEngine};

fn any_group() -> impl Strategy<Value = GroupId> {
    prop_oneof![
        Just(GroupId::Metadata),
        prop_oneof![0..3_u16, 253..259_u16, 4093..4096_u16, 0..4096_u16]
            .prop_map(|number| GroupId::Partition(PartitionId(number))),
    ]
}

/// Keys that are likely to be prefixes of each other and to run into the bounds.
fn any_key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        vec(prop_oneof![Just(0_u8), Just(1), Just(0xFE), Just(0xFF)], 0..6),
        vec(any::<u8>(), 1..40),
        Just(vec![0xFF; limits::KEY_BYTES]),
    ]
}

fn replicas_after(batch: &Batch) -> Vec<(GroupId, Bytes)> {
    let engine = MemoryEngine::new(usize::MAX);
    engine.write(batch).unwrap();
    replicas(engine.view().unwrap().as_ref()).unwrap()
}

proptest! {
    #[test]
    fn a_key_is_only_in_its_own_groups_range(
        group in any_group(), other in any_group(), key in any_key(),
    ) {
        let stored = data(group, &key);
        prop_assert!(data_range(group).contains(&stored));
        prop_assert_eq!(data_range(other).contains(&stored), group == other);
    }

    #[test]
    fn ranges_of_groups_never_overlap(one in any_group(), other in any_group()) {
        for range in [data_range, meta_range, session_range] {
            let one_range = range(one);
            let other_range = range(other);
            prop_assert!(one_range.start < one_range.end);
            if one != other {
                let apart = one_range.end <= other_range.start
                    || other_range.end <= one_range.start;
                prop_assert!(apart, "{one_range:?} and {other_range:?}");
            }
        }
    }

    #[test]
    fn user_keys_keep_their_order(group in any_group(), a in any_key(), b in any_key()) {
        prop_assert_eq!(data(group, &a).cmp(&data(group, &b)), a.cmp(&b));
    }

    #[test]
    fn user_keys_read_back(group in any_group(), key in any_key()) {
        let stored = Bytes::from(data(group, &key));
        prop_assert_eq!(user_key(&stored).unwrap(), Bytes::from(key));
    }

    #[test]
    fn session_records_read_back_and_sort(
        group in any_group(),
        a in (any::<u64>(), any::<u64>()),
        b in (any::<u64>(), any::<u64>()),
    ) {
        let [one, other] = [a, b].map(|(id, sequence)| session(group, SessionId(id), sequence));
        prop_assert_eq!(parse_session(&one), Some((SessionId(a.0), a.1)));
        prop_assert_eq!(one.cmp(&other), a.cmp(&b));
        prop_assert!(session_range(group).contains(&one));
        prop_assert!(meta_range(group).contains(&one));
    }

    #[test]
    fn records_of_a_group_are_distinct(group in any_group()) {
        let records = [replica(group), applied(group), state(group)];
        for (at, record) in records.iter().enumerate() {
            prop_assert!(meta_range(group).contains(record));
            prop_assert!(!session_range(group).contains(record));
            prop_assert_eq!(parse_session(record), None);
            prop_assert_eq!(records.iter().position(|other| other == record), Some(at));
        }
    }

    #[test]
    fn stored_groups_are_listed(groups in proptest::collection::btree_set(any_group(), 0..20)) {
        let mut batch = Batch::new();
        for group in &groups {
            batch.put(Family::Meta, replica(*group), group.number().to_string());
            batch.put(Family::Meta, applied(*group), "applied");
            batch.put(Family::Meta, session(*group, SessionId(u64::MAX), 1), "answer");
        }
        let mut found = replicas_after(&batch);
        prop_assert_eq!(found.len(), groups.len());
        found.sort();
        for ((found, value), group) in found.iter().zip(&groups) {
            prop_assert_eq!(found, group);
            prop_assert_eq!(value, &Bytes::from(group.number().to_string()));
        }
    }
}

#[test]
fn the_layout_on_disk_is_fixed() {
    let partition = GroupId::Partition(PartitionId(0x0102));
    assert_eq!(data(partition, b"k"), [1, 2, b'k']);
    assert_eq!(replica(partition), [1, 2, 1]);
    assert_eq!(applied(GroupId::Metadata), [0xFF, 0xFF, 2]);
    assert_eq!(state(GroupId::Metadata), [0xFF, 0xFF, 4]);
    assert_eq!(
        session(partition, SessionId(3), 4),
        [1, 2, 3, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4]
    );
}

#[test]
fn a_group_without_a_replica_record_is_not_listed() {
    let mut batch = Batch::new();
    batch.put(Family::Meta, applied(GroupId::Partition(PartitionId(1))), "left over");
    batch.put(Family::Meta, replica(GroupId::Partition(PartitionId(2))), "here");
    assert_eq!(replicas_after(&batch), [(GroupId::Partition(PartitionId(2)), Bytes::from("here"))]);
}

#[test]
fn foreign_keys_do_not_parse() {
    assert_eq!(user_key(&Bytes::from("x")), None);
    assert_eq!(parse_session(b""), None);
    let mut long = session(GroupId::Metadata, SessionId(1), 1);
    long.push(0);
    assert_eq!(parse_session(&long), None);
}

#[test]
fn keys_of_invalid_groups_are_skipped() {
    let mut batch = Batch::new();
    for foreign in
        [&[0, 1, 255][..], &[0x40, 0, REPLICA], &[0xFF, 0xFE, REPLICA], &[0xFF, 0xFF, 255]]
    {
        batch.put(Family::Meta, foreign, "foreign");
    }
    batch.put(Family::Meta, replica(GroupId::Metadata), "here");
    assert_eq!(replicas_after(&batch), [(GroupId::Metadata, Bytes::from("here"))]);
}
