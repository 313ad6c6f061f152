//! Crash recovery: reads the WAL on open and makes the recovered state durable.
//!
//! `scan` reads the batches, `replay` rebuilds each group's log, and `inspect` is the read-only
//! variant. A power failure may have torn the tail, so writing resumes in a new segment, whose
//! header records that no batch is missing there.
//!
//! A crashed process may have written the last batch without syncing it. That batch is readable but
//! may exist only in the page cache, even marked clean after a failed sync. So it is rewritten and
//! synced before anything depends on it. Directory entries are synced for the same reason. An end marker
//! (an empty batch, see `writer`) is then appended unless the last batch is one, so that later
//! corruption is detected even if nothing more is written.
//!
//! Recovery needs no additional disk space.

pub(super) mod inspect;
pub(super) mod replay;
pub(super) mod scan;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use kvcore_types::{Error, Result};

use self::scan::{LastBatch, OnCorruption, Scanned, list, open_segments};
use super::batch::{ALIGNMENT, Batch, Placement};
use super::disk::Disk;
use super::group::Contents;
use super::maintenance::SPARES;
use super::record::Tag;
use super::segment::{Segment, Spare, parse_name, spare_path};

#[derive(Debug)]
pub(super) struct Recovered {
    pub(crate) groups: HashMap<Tag, Contents>,
    pub(crate) segments: BTreeMap<u64, Arc<Segment>>,
    pub(crate) spares: VecDeque<Spare>,
    pub(crate) next_segment: u64,
    pub(crate) next_spare: u64,
    pub(crate) next_sequence: u64,
}

/// Recovers the log in `dir`, creating the directory if needed.
///
/// # Errors
/// `Corruption`, naming the file and the offset; `Unsupported` when a newer version wrote the log;
/// any I/O error.
pub(super) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    spare_sizes: RangeInclusive<u64>,
) -> Result<Recovered> {
    let at_dir = |error: std::io::Error| Error::from(error).with("directory", dir.display());
    disk.create_dir(dir).map_err(at_dir)?;
    let names = list(disk, dir)?;
    let mut on_corruption = OnCorruption::Fail;
    let found = open_segments(dir, &names, |path| disk.open(path), &mut on_corruption)?;
    let scanned = Scanned::read(&found, &mut on_corruption)?;
    if let (Some(found), Some(last)) = (found.last(), scanned.last) {
        sync_tail(&found.segment, last, scanned.next_sequence)?;
    }
    let last_number = found.last().map_or(0, |found| found.segment.number);
    let spares = open_spares(disk, dir, &names, &spare_sizes, found.is_empty())?;
    let next_spare = names.iter().filter_map(|name| parse_name(name, "free")).max();
    disk.sync_dir(dir).map_err(at_dir)?;
    let mut groups = HashMap::new();
    for (tag, replay) in scanned.replays {
        groups.insert(tag, replay.finish(tag)?);
    }
    let segments = found.into_iter().map(|found| (found.segment.number, found.segment));
    Ok(Recovered {
        groups,
        segments: segments.collect(),
        spares,
        next_segment: last_number.saturating_add(1),
        next_spare: next_spare.map_or(0, |last| last.saturating_add(1)),
        next_sequence: scanned.next_sequence,
    })
}

/// Rewrites and syncs the last batch. The end marker must follow the sync, since it asserts that the batch is durable.
fn sync_tail(segment: &Segment, last: LastBatch, next_sequence: u64) -> Result<()> {
    let Segment { number, file, path, size, .. } = segment;
    let at_path = |error: std::io::Error| Error::from(error).with("file", path.display());
    let mut bytes = vec![0; last.length];
    file.read_exact_at(&mut bytes, last.offset).map_err(at_path)?;
    file.write_all_at(&bytes, last.offset).map_err(at_path)?;
    file.sync_data().map_err(at_path)?;
    let offset = last.offset + last.length.next_multiple_of(ALIGNMENT) as u64;
    if last.records > 0 && offset + ALIGNMENT as u64 <= *size {
        let sequence = next_sequence;
        let oldest = last.oldest;
        let placement = Placement { sequence, oldest, segment: *number, offset };
        file.write_all_at(Batch::new(0, Vec::new()).finish(placement), offset).map_err(at_path)?;
    }
    Ok(())
}

/// Opens the usable spares and removes the rest. Without a segment none is usable, since its stale contents could
/// be mistaken for the first batches of a new log.
fn open_spares(
    disk: &dyn Disk,
    dir: &Path,
    names: &[String],
    sizes: &RangeInclusive<u64>,
    fresh: bool,
) -> Result<VecDeque<Spare>> {
    let mut spares = VecDeque::new();
    for name in names {
        let path = dir.join(name);
        if let Some(number) = parse_name(name, "free") {
            let path = spare_path(dir, number);
            let file = disk.open(&path)?;
            let size = file.size()?;
            if !fresh && spares.len() < SPARES && sizes.contains(&size) {
                spares.push_back(Spare { file, path, size });
            } else {
                disk.remove(&path)?;
            }
        } else if parse_name(name, "tmp").is_some() {
            disk.remove(&path)?;
        }
    }
    Ok(spares)
}

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;
