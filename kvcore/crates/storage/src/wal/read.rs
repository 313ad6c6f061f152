//! Reads entries from memory if they are cached, otherwise from their segments with verification.

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

use super::group::{PlannedRead, Source};
use super::record::{Action, Extent, Frame, HEADER, Location, Position, Record, Tag};
use super::segment::Segments;

/// Adjacent records are read together up to about this many bytes.
const RUN_BYTES: usize = 1 << 20;

/// Reads the planned entries of `tag`'s log.
///
/// # Errors
/// `Corruption` when verification fails. The log may change concurrently, so an error counts only if the plan is
/// still valid.
pub(super) fn fetch(segments: &Segments, tag: Tag, planned: &[PlannedRead]) -> Result<Vec<Record>> {
    let mut records = Vec::with_capacity(planned.len());
    let mut rest = planned;
    while let Some((next, others)) = rest.split_first() {
        rest = match &next.source {
            Source::Memory(record) => {
                records.push(record.clone());
                others
            }
            Source::Disk(extent) => {
                let count = run_length(rest);
                let (run, others) = rest.split_at(count);
                fetch_run(segments, tag, *extent, run, &mut records)?;
                others
            }
        };
    }
    Ok(records)
}

/// The number of leading entries that are adjacent in one segment; at least one.
fn run_length(planned: &[PlannedRead]) -> usize {
    let mut bytes = 0;
    let mut count = 0;
    let mut expected = None;
    for next in planned {
        let Source::Disk(Extent { location: Location::Stored { segment, at }, length }) =
            next.source
        else {
            break;
        };
        if expected.is_some_and(|location| location != (segment, at)) || bytes > RUN_BYTES {
            break;
        }
        bytes += length as usize;
        count += 1;
        expected = Some((segment, at.saturating_add(length)));
    }
    count.max(1)
}

fn fetch_run(
    segments: &Segments,
    tag: Tag,
    start: Extent,
    run: &[PlannedRead],
    records: &mut Vec<Record>,
) -> Result<()> {
    let Location::Stored { segment: number, at } = start.location else {
        return Err(Error::internal("an entry is neither in memory nor on disk"));
    };
    let Some(segment) = segments.get(number) else {
        return Err(Error::internal("log entry is in a freed segment").with("segment", number));
    };
    let length = run.iter().map(|planned| match planned.source {
        Source::Disk(extent) => extent.length as usize,
        Source::Memory(_) => 0,
    });
    let mut buffer = vec![0; length.sum()];
    segment.file.read_exact_at(&mut buffer, u64::from(at)).map_err(|error| {
        let unreadable = error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
        let error = Error::from(error).with("file", segment.path.display()).with("offset", at);
        if unreadable { error.unreadable() } else { error }
    })?;
    let buffer = Bytes::from(buffer);
    let mut offset = 0;
    for planned in run {
        let Some(record) = decode(&buffer, offset, tag, planned.position) else {
            return Err(Error::new(Kind::Corruption, "log entry on disk is corrupt")
                .with("file", segment.path.display())
                .with("offset", at as usize + offset)
                .with("group", tag.group)
                .with("index", planned.position.index));
        };
        offset += HEADER + record.payload.len();
        records.push(record);
    }
    Ok(())
}

/// Decodes the entry at `offset`, if it has the expected tag and position.
fn decode(buffer: &Bytes, offset: usize, tag: Tag, position: Position) -> Option<Record> {
    let (frame, _) = Frame::decode(buffer.get(offset..)?).ok()?;
    let is_entry = matches!(frame.action, Action::Entry | Action::Moved);
    let expected = is_entry && frame.tag == tag && frame.position == position;
    expected.then(|| Record {
        position,
        kind: frame.kind,
        payload: buffer.slice_ref(frame.payload),
    })
}
