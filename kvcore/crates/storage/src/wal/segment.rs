//! WAL segment files.
//!
//! A segment is named after its number. Its one-sector header repeats that number and names the
//! segment's first batch. All earlier batches are complete in earlier segments, so any data after
//! them there is ignored. A file gets a segment name only once its header is durable.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kvcore_types::{Error, Kind, Result};
use parking_lot::{Mutex, RwLock};

use super::batch::{ALIGNMENT, MAX_NUMBER};
use super::disk::DiskFile;
use super::record::field;

/// Where the first batch of a segment begins, in bytes.
pub(super) const DATA_START: u64 = ALIGNMENT as u64;

/// The version of the format that this code writes, and the newest it reads.
pub(super) const FORMAT_VERSION: u32 = 1;

const MAGIC: [u8; 8] = *b"DISTKVWL";
const CHECKSUM_OFFSET: usize = 60;

pub(super) fn segment_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}.log"))
}

pub(super) fn spare_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}.free"))
}

/// The temporary path of a new segment, used when no spare is ready.
pub(super) fn temp_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}.tmp"))
}

/// The number in a file's name, if it has that extension.
pub(super) fn parse_name(name: &str, extension: &str) -> Option<u64> {
    let digits = name.strip_suffix(extension)?.strip_suffix('.')?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (number <= MAX_NUMBER && format!("{number:016x}") == digits).then_some(number)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SegmentHeader {
    pub(crate) number: u64,
    /// The sequence number of the first batch in it.
    pub(crate) first_sequence: u64,
}

impl SegmentHeader {
    /// The first sector of the file.
    pub(crate) fn encode(&self) -> [u8; ALIGNMENT] {
        let mut sector = [0; ALIGNMENT];
        sector[0..8].copy_from_slice(&MAGIC);
        sector[8..12].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        sector[16..24].copy_from_slice(&self.number.to_le_bytes());
        sector[24..32].copy_from_slice(&self.first_sequence.to_le_bytes());
        let checksum = crc32c::crc32c(&sector[..CHECKSUM_OFFSET]);
        sector[CHECKSUM_OFFSET..64].copy_from_slice(&checksum.to_le_bytes());
        sector
    }

    /// Reads the first sector of the file called `path`.
    ///
    /// # Errors
    /// `Corruption` when the header is invalid; `Unsupported` when a newer version wrote it.
    pub(crate) fn read(file: &dyn DiskFile, path: &Path) -> Result<SegmentHeader> {
        let corrupt = |why| Error::new(Kind::Corruption, why).with("file", path.display());
        let mut sector = [0; ALIGNMENT];
        if file.size()? < DATA_START {
            return Err(corrupt("a log segment is shorter than its header"));
        }
        file.read_exact_at(&mut sector, 0)?;
        let checksum = u32::from_le_bytes(field(&sector, CHECKSUM_OFFSET));
        if field::<8>(&sector, 0) != MAGIC || crc32c::crc32c(&sector[..CHECKSUM_OFFSET]) != checksum
        {
            return Err(corrupt("log segment header is corrupt"));
        }
        let version = u32::from_le_bytes(field(&sector, 8));
        if version > FORMAT_VERSION {
            return Err(Error::new(
                Kind::Unsupported,
                "a newer version wrote this log; upgrade distkv",
            )
            .with("file", path.display())
            .with("version", version)
            .with("newest_readable", FORMAT_VERSION));
        }
        let header = SegmentHeader {
            number: u64::from_le_bytes(field(&sector, 16)),
            first_sequence: u64::from_le_bytes(field(&sector, 24)),
        };
        if header.first_sequence > MAX_NUMBER {
            return Err(corrupt("first batch number of a log segment exceeds the maximum"));
        }
        Ok(header)
    }
}

/// A segment, open for reading and, while it is the newest, for writing.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(crate) number: u64,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) path: PathBuf,
    /// Bytes it takes on disk.
    pub(crate) size: u64,
    /// The log's total of written and obsoleted bytes when the segment was started; 0 for a recovered segment.
    pub(crate) changed_bytes_at_start: u64,
}

/// A file ready to become a segment: preallocated or recycled.
#[derive(Debug)]
pub(super) struct Spare {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) path: PathBuf,
    pub(crate) size: u64,
}

/// All segments of a log, and the spares.
#[derive(Debug)]
pub(super) struct Segments {
    table: RwLock<SegmentTable>,
    /// The oldest required segment, recorded in every batch.
    oldest: AtomicU64,
    /// Bytes of the active segment that are not written yet.
    remaining: AtomicU64,
    spares: Mutex<VecDeque<Spare>>,
}

#[derive(Debug)]
struct SegmentTable {
    by_number: BTreeMap<u64, Arc<Segment>>,
    /// Segments below this number are closed.
    active: u64,
}

impl Segments {
    /// Starts with the recovered segments, all closed. The next segment gets the number `next`.
    pub(crate) fn new(
        found: BTreeMap<u64, Arc<Segment>>,
        spares: VecDeque<Spare>,
        next: u64,
    ) -> Segments {
        let oldest = found.keys().next().copied().unwrap_or(next);
        Segments {
            oldest: AtomicU64::new(oldest),
            remaining: AtomicU64::new(0),
            table: RwLock::new(SegmentTable { by_number: found, active: next }),
            spares: Mutex::new(spares),
        }
    }

    /// A segment, unless it was freed.
    pub(crate) fn get(&self, number: u64) -> Option<Arc<Segment>> {
        self.table.read().by_number.get(&number).cloned()
    }

    /// The oldest required segment.
    pub(crate) fn oldest(&self) -> u64 {
        self.oldest.load(Ordering::Acquire)
    }

    /// Releases the segments up to and including `number`. Their files can be freed once the next batch is durable.
    pub(crate) fn release_through(&self, number: u64) {
        let after = number.saturating_add(1);
        // The numbers may have a gap, since an empty segment may be lost.
        let next = self.table.read().by_number.range(after..).next().map(|(next, _)| *next);
        self.oldest.fetch_max(next.unwrap_or(after), Ordering::AcqRel);
    }

    /// Adds a segment and makes it the active one.
    pub(crate) fn activate(&self, segment: Arc<Segment>) {
        let mut table = self.table.write();
        table.active = segment.number;
        table.by_number.insert(segment.number, segment);
    }

    /// The closed segments, oldest first.
    pub(crate) fn closed(&self) -> Vec<Arc<Segment>> {
        let table = self.table.read();
        table.by_number.range(..table.active).map(|(_, segment)| segment.clone()).collect()
    }

    /// Unregisters a segment. Current readers keep their handles.
    pub(crate) fn remove(&self, number: u64) {
        self.table.write().by_number.remove(&number);
    }

    /// The number of segments and their total size.
    pub(crate) fn total(&self) -> (usize, u64) {
        let table = self.table.read();
        (table.by_number.len(), table.by_number.values().map(|segment| segment.size).sum())
    }

    /// The size of the active segment; 0 before the first write.
    pub(crate) fn active_size(&self) -> u64 {
        let table = self.table.read();
        table.by_number.get(&table.active).map_or(0, |segment| segment.size)
    }

    /// Bytes of the active segment that are not written yet.
    pub(crate) fn remaining(&self) -> u64 {
        self.remaining.load(Ordering::Relaxed)
    }

    pub(crate) fn set_remaining(&self, bytes: u64) {
        self.remaining.store(bytes, Ordering::Relaxed);
    }

    /// Takes a spare of at least that size.
    pub(crate) fn take_spare(&self, size: u64) -> Option<Spare> {
        self.take_spare_within(&(size..=u64::MAX))
    }

    /// Takes a spare of one of these sizes.
    pub(crate) fn take_spare_within(&self, sizes: &RangeInclusive<u64>) -> Option<Spare> {
        let mut spares = self.spares.lock();
        let at = spares.iter().position(|spare| sizes.contains(&spare.size))?;
        spares.remove(at)
    }

    /// Whether there is a spare of at least that size.
    pub(crate) fn has_spare(&self, size: u64) -> bool {
        self.spares.lock().iter().any(|spare| spare.size >= size)
    }

    pub(crate) fn add_spare(&self, spare: Spare) {
        self.spares.lock().push_back(spare);
    }

    /// The number of spares and their total size.
    pub(crate) fn spares(&self) -> (usize, u64) {
        let spares = self.spares.lock();
        (spares.len(), spares.iter().map(|spare| spare.size).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::super::disk::{Disk, RealDisk};
    use super::*;

    fn header_of(sector: &[u8]) -> Result<SegmentHeader> {
        let dir = tempfile::tempdir().unwrap();
        let path = segment_path(dir.path(), 3);
        let file = RealDisk.create(&path).unwrap();
        file.write_all_at(sector, 0).unwrap();
        SegmentHeader::read(&*file, &path)
    }

    #[test]
    fn a_header_round_trips_and_any_bit_flip_is_detected() {
        let header = SegmentHeader { number: 3, first_sequence: 1 << 33 };
        let sector = header.encode();
        assert_eq!(header_of(&sector).unwrap(), header);
        for bit in 0..64 * 8 {
            let mut corrupt = sector;
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(header_of(&corrupt).unwrap_err().kind(), Kind::Corruption, "bit {bit}");
        }
        assert_eq!(header_of(&sector[..511]).unwrap_err().kind(), Kind::Corruption);
    }

    #[test]
    fn a_newer_version_is_unsupported() {
        let mut sector = SegmentHeader { number: 3, first_sequence: 1 }.encode();
        sector[8] = 2;
        let checksum = crc32c::crc32c(&sector[..CHECKSUM_OFFSET]);
        sector[CHECKSUM_OFFSET..64].copy_from_slice(&checksum.to_le_bytes());
        assert_eq!(header_of(&sector).unwrap_err().kind(), Kind::Unsupported);
    }

    #[test]
    fn only_canonical_file_names_are_parsed() {
        let name = |path: PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
        let dir = Path::new("dir");
        assert_eq!(parse_name(&name(segment_path(dir, 255)), "log"), Some(255));
        assert_eq!(parse_name(&name(spare_path(dir, 255)), "free"), Some(255));
        assert_eq!(parse_name(&name(spare_path(dir, 255)), "log"), None);
        for foreign in [
            "ff.log",
            "LOCK",
            "00000000000000FF.log",
            "00000000000000ff.logs",
            "8000000000000000.log",
        ] {
            assert_eq!(parse_name(foreign, "log"), None, "{foreign}");
        }
    }

    #[test]
    fn the_oldest_required_segment_skips_gaps() {
        let dir = tempfile::tempdir().unwrap();
        let segment = |number| {
            let path = segment_path(dir.path(), number);
            let file = RealDisk.create(&path).unwrap();
            (number, Arc::new(Segment { number, file, path, size: 0, changed_bytes_at_start: 0 }))
        };
        // Number 2 held nothing, and was lost.
        let segments = Segments::new([1, 3].map(segment).into(), VecDeque::new(), 4);
        segments.release_through(1);
        assert_eq!(segments.oldest(), 3);
        segments.release_through(3);
        assert_eq!(segments.oldest(), 4);
    }
}
