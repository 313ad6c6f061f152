//! Fuzzes WAL replay with arbitrary files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;

use bytes::Bytes;
use kvcore_storage::wal::{Done, Log, Options, Position, Record, State, Tag, Wal, inspect_on};
use kvcore_types::{Kind, Result};

use crate::Input;
use crate::disk::MemoryDisk;
use crate::segments::segments;

const DIR: &str = "log";

/// The log state and records of each group.
type Contents = BTreeMap<Tag, (State, Vec<Record>)>;

/// Checks that a WAL is rejected with the right error kind, or else can be read, appended to and reopened with the same
/// contents. Inspection must find corruption exactly when opening does.
pub fn log(input: &[u8]) {
    let files = segments(Path::new(DIR), Input::new(input));
    let disk = MemoryDisk::with(files);
    let inspected = inspect_on(&disk, Path::new(DIR));
    let wal = match open(&disk) {
        Ok(wal) => wal,
        Err(error) => {
            assert!(matches!(error.kind(), Kind::Corruption | Kind::Unsupported), "{error}");
            assert!(inspected.is_err() || inspected.is_ok_and(|found| !found.damage.is_empty()));
            return;
        }
    };
    let inspected = inspected.unwrap();
    assert!(inspected.damage.is_empty(), "{:?}", inspected.damage);
    let mut contents = contents(&wal);
    for group in &inspected.groups {
        let mut records = Vec::new();
        inspected.for_each(group.tag, |record| record.map(|record| records.push(record))).unwrap();
        assert_eq!(records, contents.get(&group.tag).unwrap().1);
    }
    for (tag, (state, records)) in &mut contents {
        append_next(&wal.log(*tag).unwrap(), state, records);
    }
    wal.close().unwrap();
    assert_eq!(self::contents(&open(&disk).unwrap()), contents);
}

fn open(disk: &MemoryDisk) -> Result<Wal> {
    let options = Options { segment_bytes: 4096, cache_bytes: 0, ..Options::default() };
    Wal::open_on(Arc::new(disk.clone()), Path::new(DIR), options)
}

fn contents(wal: &Wal) -> Contents {
    let logs = wal.tags().into_iter().map(|tag| {
        let log = wal.log(tag).unwrap();
        (tag, (log.state(), log.read(0..u64::MAX, usize::MAX).unwrap()))
    });
    logs.collect()
}

/// Appends an entry, which must succeed unless the index space is exhausted.
fn append_next(log: &Log, state: &mut State, records: &mut Vec<Record>) {
    let index = state.last.map_or(0, |last| last.index.saturating_add(1));
    let position = Position { term: 1, index };
    let record = Record { position, kind: 1, payload: Bytes::from_static(b"next") };
    let appended = wait(|done| log.append(vec![record.clone()], done));
    assert_eq!(appended.is_ok(), index < u64::MAX, "{appended:?}");
    if appended.is_ok() {
        state.last = Some(position);
        records.push(record);
    }
}

fn wait(begin: impl FnOnce(Done)) -> Result<()> {
    let (sender, receiver) = channel();
    begin(Box::new(move |result| drop(sender.send(result))));
    receiver.recv().unwrap()
}
