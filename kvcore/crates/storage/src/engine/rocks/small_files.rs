//! Merges small table files when a store is opened.
//!
//! Each close writes a file. RocksDB merges only files whose keys overlap, so with ascending keys all of them would stay.

use itertools::Itertools;
use kvcore_types::Result;
use rocksdb::properties::{COMPACTION_PENDING, NUM_RUNNING_COMPACTIONS};
use rocksdb::{BottommostLevelCompaction, CompactOptions};

use super::options::{self, MIB};
use super::{Rocks, error, handle, reclaim};
use crate::engine::Family;

/// The minimum file count and the maximum size of a merge.
const FILES: usize = 16;
const BYTES: usize = 2 * MIB;
/// The most merges per family and open.
const MERGES: usize = 8;
/// With less free space, a merge could fail and stop writes.
const FREE_BYTES: u64 = 64 * MIB as u64;

/// Consecutive files.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Files {
    first_key: Box<[u8]>,
    last_key: Box<[u8]>,
    count: usize,
    bytes: usize,
}

impl Files {
    fn and(self, next: Files) -> Files {
        Files {
            first_key: self.first_key,
            last_key: self.last_key.max(next.last_key),
            count: self.count + next.count,
            bytes: self.bytes + next.bytes,
        }
    }
}

/// The ranges to merge. No other file overlaps one, so its compaction reads only the bytes that are counted.
fn merges(files: impl Iterator<Item = Files>) -> impl Iterator<Item = Files> {
    files
        .sorted()
        .coalesce(|a, b| if b.first_key <= a.last_key { Ok(a.and(b)) } else { Err((a, b)) })
        .coalesce(|a, b| if a.bytes + b.bytes <= BYTES { Ok(a.and(b)) } else { Err((a, b)) })
        .filter(|files| files.count >= FILES && files.bytes <= BYTES)
        .take(MERGES)
}

/// Whether a merge might have to wait for another compaction.
fn is_busy(database: &Rocks) -> Result<bool> {
    let families = [handle(database, Family::Data)?, handle(database, Family::Meta)?];
    let mut all =
        [COMPACTION_PENDING, NUM_RUNNING_COMPACTIONS].into_iter().cartesian_product(families);
    Ok(all.any(|(name, family)| database.property_int_value_cf(family, name) != Ok(Some(0))))
}

/// Blocks until the merges are done.
pub(super) fn merge(database: &Rocks) -> Result<()> {
    let all = database.live_files().map_err(error::on_read)?;
    if all.len() < FILES || reclaim::free_bytes(database) < FREE_BYTES || is_busy(database)? {
        return Ok(());
    }
    let mut rewrite = CompactOptions::default();
    rewrite.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    for family in [Family::Data, Family::Meta] {
        let own = all.iter().filter(|file| file.column_family_name == options::name(family));
        let files = own.map(|file| Files {
            first_key: file.start_key.clone().unwrap_or_default().into(),
            last_key: file.end_key.clone().unwrap_or_default().into(),
            count: 1,
            bytes: file.size,
        });
        for Files { first_key, last_key, .. } in merges(files) {
            let family = handle(database, family)?;
            database.compact_range_cf_opt(family, Some(first_key), Some(last_key), &rewrite);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use crate::engine::rocks::tests::{open, write_both};

    #[test]
    fn a_merge_leaves_out_large_files_and_those_that_overlap_them() {
        let files = |first, last, count, bytes| Files {
            first_key: [first].into(),
            last_key: [last].into(),
            count,
            bytes,
        };
        let all = (0..70).map(|key| files(key, key, 1, 1)).chain([files(20, 60, 1, BYTES)]);
        assert_eq!(Vec::from_iter(merges(all)), [files(0, 19, 20, 20)]);
    }

    #[test]
    fn short_runs_with_ascending_keys_leave_a_bounded_number_of_files() {
        let directory = tempfile::tempdir().unwrap();
        (0..60).for_each(|run| write_both(&open(directory.path()), run, 1));
        let engine = open(directory.path());
        assert!(engine.database.live_files().unwrap().len() < 4 * FILES);
        assert!(
            (0..60_u32).all(|run| engine.get(Family::Data, &run.to_be_bytes()).unwrap().is_some())
        );
    }
}
