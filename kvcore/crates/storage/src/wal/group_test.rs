//! Tests writes that complete after the in-memory index has changed again.

use kvcore_types::{GroupId, ReplicaId};

use super::*;
use crate::wal::tests::{position, record};

fn queued(batch: u64, at: u32, length: usize) -> Extent {
    Extent { location: Location::Queued { batch, at }, length: (HEADER + length) as u32 }
}

fn stored(segment: u64, at: u32, length: usize) -> Extent {
    Extent { location: Location::Stored { segment, at }, length: (HEADER + length) as u32 }
}

/// Entries 1 to 3 of ten bytes, on disk in segment 1 after offset 1000.
fn stored_log() -> Contents {
    let mut contents = Contents::default();
    for index in 1..=3 {
        contents.push(record(1, index, 10), queued(7, 50 * index as u32, 10));
    }
    contents.apply_effect(&Effect::Entries { first: 1, last: 3 }, 7, 1, 1000);
    contents
}

fn extent_of(contents: &Contents, index: u64) -> Extent {
    contents.slot(index).unwrap().extent
}

#[test]
fn a_written_batch_sets_the_locations_of_its_entries() {
    let contents = stored_log();
    assert_eq!(extent_of(&contents, 3), stored(1, 1150, 10));
    assert_eq!(contents.usage().live(), &BTreeMap::from([(1, 150)]));
}

#[test]
fn a_replacement_entry_waits_for_its_own_batch() {
    let mut contents = Contents::default();
    contents.push(record(1, 1, 10), queued(7, 40, 10));
    contents.push(record(1, 2, 10), queued(7, 90, 10));
    contents.truncate(1);
    contents.push(record(2, 2, 20), queued(8, 40, 20));
    contents.apply_effect(&Effect::Entries { first: 1, last: 2 }, 7, 1, 1000);
    assert_eq!(extent_of(&contents, 1), stored(1, 1040, 10));
    assert_eq!(extent_of(&contents, 2), queued(8, 40, 20));
    contents.evict(2);
    assert_eq!(contents.cached.len(), 1, "unwritten entries stay cached");
    contents.apply_effect(&Effect::Entries { first: 2, last: 2 }, 8, 2, 512);
    assert_eq!(extent_of(&contents, 2), stored(2, 552, 20));
    assert_eq!(contents.usage().live(), &BTreeMap::from([(1, 50), (2, 60)]));
}

#[test]
fn entries_dropped_while_queued_are_not_counted() {
    let mut contents = Contents::default();
    for index in 1..=4 {
        contents.push(record(1, index, 10), queued(7, 50 * index as u32, 10));
    }
    contents.purge(position(1, 2), queued(8, 40, 0));
    contents.truncate(1);
    contents.apply_effect(&Effect::Entries { first: 1, last: 4 }, 7, 1, 1000);
    assert_eq!(contents.usage().live(), &BTreeMap::from([(1, 50)]));
    contents.apply_effect(&Effect::MetaRecord(MetaRecord::Purged, queued(8, 40, 0)), 8, 2, 512);
    assert_eq!(contents.usage().live(), &BTreeMap::from([(1, 50), (2, 40)]));
}

#[test]
fn a_copy_replaces_only_its_original() {
    let mut contents = stored_log();
    let moved = |contents: &Contents, index, at| Moved {
        index,
        from: extent_of(contents, index),
        to: queued(9, at, 10),
    };
    let effect = Effect::Moved(vec![moved(&contents, 2, 40), moved(&contents, 3, 90)]);
    contents.truncate(2);
    contents.push(record(2, 3, 10), queued(10, 40, 10));
    contents.apply_effect(&effect, 9, 5, 512);
    assert_eq!(extent_of(&contents, 2), stored(5, 552, 10));
    assert_eq!(extent_of(&contents, 3), queued(10, 40, 10));
    assert_eq!(contents.usage().live(), &BTreeMap::from([(1, 50), (5, 50)]));
}

#[test]
fn only_the_newest_vote_counts() {
    let mut contents = Contents::default();
    contents.replace_meta(MetaRecord::Vote, queued(1, 40, 5));
    contents.replace_meta(MetaRecord::Vote, queued(2, 40, 6));
    contents.apply_effect(&Effect::MetaRecord(MetaRecord::Vote, queued(1, 40, 5)), 1, 1, 512);
    assert!(contents.usage().live().is_empty());
    contents.apply_effect(&Effect::MetaRecord(MetaRecord::Vote, queued(2, 40, 6)), 2, 3, 512);
    assert_eq!(contents.usage().live(), &BTreeMap::from([(3, 46)]));
    contents.replace_meta(MetaRecord::Vote, queued(3, 40, 5));
    assert!(contents.usage().live().is_empty());
}

#[test]
fn a_removed_log_ignores_completed_writes() {
    let tag = Tag { group: GroupId::Metadata, replica: ReplicaId(1) };
    let group = Group::new(tag, stored_log());
    let mut contents = group.lock();
    contents.remove();
    contents.apply_effect(&Effect::MetaRecord(MetaRecord::Committed, queued(9, 40, 5)), 9, 1, 512);
    contents.apply_effect(&Effect::Entries { first: 1, last: 3 }, 7, 1, 512);
    assert!(contents.usage().live().is_empty());
    assert!(contents.check_present().is_err());
}

#[test]
fn purgeable_keeps_the_requested_bytes() {
    let mut contents = Contents::default();
    assert_eq!(contents.purgeable(0), None);
    for index in 5..=9 {
        contents.push(record(1, index, 10 * index as usize), queued(7, 40, 10 * index as usize));
    }
    contents.apply_effect(&Effect::Entries { first: 5, last: 7 }, 7, 1, 512);
    // The entries take 90, 100, 110, 120 and 130 bytes, whether queued or stored.
    for keep in 0..=560 {
        let bytes_after = |index: &u64| (*index + 1..=9).map(|index| 40 + 10 * index).sum::<u64>();
        let expected = (5..=9).rev().find(|index| bytes_after(index) >= keep);
        assert_eq!(contents.purgeable(keep), expected, "{keep}");
    }
    contents.purge(position(1, 6), queued(8, 40, 0));
    assert_eq!(contents.purgeable(250), Some(7));
    assert_eq!(contents.purgeable(251), None);
    contents.truncate(1);
    assert_eq!((contents.purgeable(0), contents.purgeable(110)), (Some(7), None));
    contents.purge(position(1, 7), queued(9, 40, 0));
    assert_eq!(contents.purgeable(0), None);
}
