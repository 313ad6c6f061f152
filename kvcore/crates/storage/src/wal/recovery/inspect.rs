//! Read-only inspection of a stopped node's WAL: reports its contents and any corruption.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

use super::scan::{OnCorruption, OpenedSegment, Scanned, list, open_segments};
use crate::wal::disk::{Disk, RealDisk};
use crate::wal::group::{Contents, PlannedRead};
use crate::wal::read::fetch;
use crate::wal::record::{Position, Record, Tag};
use crate::wal::segment::{Segments, parse_name};

/// Entries are read in chunks of about this many bytes.
const CHUNK_BYTES: usize = 1 << 20;

/// The contents of a log directory.
#[derive(Debug)]
pub struct Inspection {
    /// The number of segments.
    pub segments: usize,
    /// Their total size.
    pub bytes: u64,
    /// The number of spare segment files.
    pub spares: usize,
    /// Their total size.
    pub spare_bytes: u64,
    /// The number of valid batches.
    pub batches: u64,
    /// How the log ends.
    pub end: End,
    /// The corruption found: up to 1,000 problems, in file order. Each names a group, or a file and any known offset.
    /// The log can be opened if there are none.
    pub damage: Vec<Error>,
    /// The non-empty logs, sorted. After corruption, only their readable parts.
    pub groups: Vec<GroupLog>,
    contents: Vec<(Tag, Contents)>,
    files: Segments,
}

/// How a log ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// There is no batch, as in a log that was never written to.
    Empty,
    /// With an end marker, which proves that the last batch was durable: after a clean shutdown and most crashes.
    Stamped,
    /// With a batch or an empty segment. A further, corrupt batch would look like a torn, unacknowledged write.
    Open,
}

/// A summary of one group's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupLog {
    /// The group and replica that own the log.
    pub tag: Tag,
    /// The last position that was purged.
    pub purged: Option<Position>,
    /// The first entry's position, if there is one.
    pub first: Option<Position>,
    /// The last entry's position; that of the last purged one when no entry is left.
    pub last: Option<Position>,
    /// The number of entries.
    pub entries: u64,
    /// Bytes of its records that must be kept on disk.
    pub live_bytes: u64,
    /// The vote as it was saved.
    pub vote: Option<Bytes>,
    /// The committed position as it was saved.
    pub committed: Option<Bytes>,
}

/// Reads the log in `dir` without modifying anything. The log must not be open.
///
/// # Errors
/// `NotFound` or another I/O error for the directory; `Unsupported` for a newer format. Unreadable files are
/// reported in the result.
pub fn inspect(dir: &Path) -> Result<Inspection> {
    inspect_on(&RealDisk, dir)
}

/// Reads the log on another file system.
///
/// # Errors
/// As [`inspect`].
pub fn inspect_on(disk: &dyn Disk, dir: &Path) -> Result<Inspection> {
    let names = list(disk, dir)?;
    let mut on_corruption = OnCorruption::Collect(Vec::new());
    let found = open_segments(dir, &names, |path| disk.open_to_read(path), &mut on_corruption)?;
    let mut scanned = Scanned::read(&found, &mut on_corruption)?;
    let mut contents = Vec::new();
    for (tag, replay) in scanned.replays.drain() {
        match replay.finish(tag) {
            Ok(found) if found.is_empty() => {}
            Ok(found) => contents.push((tag, found)),
            Err(error) => on_corruption.report(error)?,
        }
    }
    contents.sort_by_key(|(tag, _)| *tag);
    let mut spares = 0;
    let mut spare_bytes = 0;
    for name in names.iter().filter(|name| parse_name(name, "free").is_some()) {
        let path = dir.join(name);
        match disk.open_to_read(&path).and_then(|file| file.size()) {
            Ok(bytes) => {
                spares += 1;
                spare_bytes += bytes;
            }
            Err(error) => on_corruption.report(Error::from(error).with("file", path.display()))?,
        }
    }
    let end = end(&found, &scanned);
    let by_number = found.into_iter().map(|found| (found.segment.number, found.segment));
    let files = Segments::new(by_number.collect(), VecDeque::new(), 0);
    let (segments, bytes) = files.total();
    Ok(Inspection {
        segments,
        bytes,
        spares,
        spare_bytes,
        batches: scanned.batches,
        end,
        damage: on_corruption.into_findings(),
        groups: contents.iter().map(|(tag, contents)| GroupLog::of(*tag, contents)).collect(),
        contents,
        files,
    })
}

fn end(found: &[OpenedSegment], scanned: &Scanned) -> End {
    match scanned.last {
        Some(last) if last.records == 0 => End::Stamped,
        None if found.is_empty() => End::Empty,
        _ => End::Open,
    }
}

impl GroupLog {
    fn of(tag: Tag, contents: &Contents) -> GroupLog {
        let state = contents.state();
        GroupLog {
            tag,
            purged: state.purged,
            first: contents.first(),
            last: state.last,
            entries: contents.count() as u64,
            live_bytes: contents.usage().bytes(),
            vote: state.vote,
            committed: state.committed,
        }
    }
}

impl Inspection {
    /// Visits one group's entries in order. An unreadable entry is passed as an I/O error, or as `Corruption` with its
    /// file and offset.
    ///
    /// # Errors
    /// `NotFound` when the log is not in [`Inspection::groups`]; the first error of `visit`, which stops the scan.
    pub fn for_each(
        &self,
        tag: Tag,
        mut visit: impl FnMut(Result<Record>) -> Result<()>,
    ) -> Result<()> {
        let contents = self.contents.iter().find(|(candidate, _)| *candidate == tag);
        let Some((_, contents)) = contents else {
            return Err(Error::new(Kind::NotFound, "there is no log of this replica")
                .with("group", tag.group)
                .with("replica", tag.replica));
        };
        let Some(first) = contents.first() else { return Ok(()) };
        let mut next: Range<u64> = first.index..u64::MAX;
        loop {
            let planned = contents.plan(next.clone(), CHUNK_BYTES);
            let Some(last) = planned.last() else { return Ok(()) };
            next.start = last.position.index.saturating_add(1);
            match fetch(&self.files, tag, &planned) {
                Ok(records) => records.into_iter().try_for_each(|record| visit(Ok(record)))?,
                Err(_) => self.visit_individually(tag, &planned, &mut visit)?,
            }
        }
    }

    fn visit_individually(
        &self,
        tag: Tag,
        planned: &[PlannedRead],
        visit: &mut impl FnMut(Result<Record>) -> Result<()>,
    ) -> Result<()> {
        for one in planned.chunks(1) {
            match fetch(&self.files, tag, one) {
                Ok(records) => records.into_iter().try_for_each(|record| visit(Ok(record)))?,
                Err(error) => visit(Err(error))?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "inspect_test.rs"]
mod tests;
