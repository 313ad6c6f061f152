//! Fuzzes the reader of backup files, and the decoding of their records.

use std::io::{self, Cursor, Write};
use std::sync::Arc;

use bytes::Bytes;
use kvcore_archive::backup::{
    BackupInfo, Block, Destination, Header, Reader, Record, Source, Totals, Writer,
};
use kvcore_types::config::ClusterConfig;
use kvcore_types::{Kind, Result};
use parking_lot::Mutex;

use crate::Input;

/// The magic bytes and the format version.
const START: &[u8] = b"distkv-backup\n\x01\x00";
/// The revision counter in the header of a written backup.
const REVISION: u64 = 1 << 32;

/// Checks that a backup is rejected with the right error kind, or its summary matches its records. A valid backup must
/// be rejected after truncation, extension or a bit flip. The first byte selects how the file is built.
pub fn backup(input: &[u8]) {
    let mut input = Input::new(input);
    let mode = input.byte();
    let corruption = input.number();
    let file = match mode % 4 {
        0 => return records(input.rest()),
        1 => input.rest().to_vec(),
        2 => framed(input),
        _ => written(input),
    };
    match read(&file) {
        Ok(_) => assert_corruption_is_detected(file, corruption),
        Err(error) if file.starts_with(START) => {
            assert_eq!(error.kind(), Kind::Corruption, "{error}");
        }
        Err(error) => {
            let kinds = [Kind::InvalidArgument, Kind::Unsupported, Kind::Corruption];
            assert!(kinds.contains(&error.kind()), "{error}");
        }
    }
}

/// Records round-trip, or are `Corruption`. A node decodes them from the network during a restore.
fn records(encoded: &[u8]) {
    match Record::decode_all(encoded) {
        Ok(records) => {
            let mut again = Vec::new();
            records.iter().for_each(|record| record.encode(&mut again).unwrap());
            assert_eq!(Record::decode_all(&again).unwrap(), records);
        }
        Err(error) => assert_eq!(error.kind(), Kind::Corruption, "{error}"),
    }
}

/// Frames of any kind and payload, with valid checksums.
fn framed(mut input: Input) -> Vec<u8> {
    let mut file = START.to_vec();
    let mut checksum = crc32c::crc32c(START);
    while !input.is_empty() {
        let kind = input.byte();
        let payload = input.bytes();
        let frame = [&[kind][..], &(payload.len() as u32).to_le_bytes(), payload].concat();
        checksum = crc32c::crc32c_append(checksum, &frame);
        file.extend(frame.into_iter().chain(checksum.to_le_bytes()));
    }
    file
}

/// The output of the writer for valid and arbitrary blocks. If all are valid, it must read back the same.
fn written(mut input: Input) -> Vec<u8> {
    let output = Output::default();
    let mut writer = Writer::open(Destination::Stream(Box::new(output.clone()))).unwrap();
    let header = Header {
        rules: Default::default(),
        cluster: format!("{:032x}", 1),
        cluster_name: None,
        created_ms: input.number(),
        settings: ClusterConfig::default(),
        revision: REVISION,
        auto_split: false,
        auto_partitions: false,
        salvaged: input.flag(),
        tls: false,
        access: Vec::new(),
        runtime_settings: Default::default(),
        with_locks: false,
    };
    writer.begin(header).unwrap();
    let mut expected = Vec::new();
    let mut valid = true;
    while !input.is_empty() {
        let step = input.byte() % 3;
        valid &= step == 0;
        let block = match step {
            0 => valid_block(&mut input, &mut expected),
            1 => Block::compress(input.bytes(), totals(&mut input)),
            _ => {
                let compressed = Bytes::copy_from_slice(input.bytes());
                Block { compressed, totals: totals(&mut input) }
            }
        };
        writer.block(&block).unwrap();
    }
    let info = writer.finish().unwrap();
    let file = std::mem::take(&mut *output.0.lock());
    if valid {
        assert_eq!(read(&file).unwrap(), (info, expected));
    }
    file
}

/// Also appends its records to `all`.
fn valid_block(input: &mut Input, all: &mut Vec<u8>) -> Block {
    let mut encoded = Vec::new();
    let mut totals = Totals::default();
    for _ in 0..input.byte() % 4 {
        let key = [b"k", input.bytes()].concat();
        let value = input.bytes();
        let revision = input.number().clamp(1, REVISION);
        let ttl_ms = input.byte().into();
        Record { key: &key, value, revision, ttl_ms }.encode(&mut encoded).unwrap();
        totals.keys += 1;
        totals.bytes += (key.len() + value.len()) as u64;
    }
    all.extend(&encoded);
    Block::compress(&encoded, totals)
}

/// At least one key, because the writer skips a block without any.
fn totals(input: &mut Input) -> Totals {
    Totals { keys: input.byte().max(1).into(), bytes: input.byte().into(), omitted: 0 }
}

/// The summary of a backup and its encoded records, which are checked against each other.
fn read(file: &[u8]) -> Result<(BackupInfo, Vec<u8>)> {
    let reader = Reader::open(Source::Stream(Box::new(Cursor::new(file.to_vec()))))?;
    let revision = reader.header().revision;
    assert!(reader.header().restored_revision(0, 0).unwrap() > revision);
    let mut encoded = Vec::new();
    let mut keys = 0;
    let mut bytes = 0;
    let (info, _) = reader.read_all(&mut |records, _| {
        for record in records {
            assert!((1..=revision).contains(&record.revision), "{record:?}");
            record.encode(&mut encoded).unwrap();
            keys += 1;
            bytes += (record.key.len() + record.value.len()) as u64;
        }
        Ok(())
    })?;
    assert_eq!((info.keys, info.bytes, info.file_bytes), (keys, bytes, file.len() as u64));
    Ok((info, encoded))
}

fn assert_corruption_is_detected(mut file: Vec<u8>, corruption: u64) {
    let at = (corruption % file.len() as u64) as usize;
    assert!(read(file.split_at(at).0).is_err(), "truncated to {at} bytes");
    assert!(read(&[&file[..], &[0]].concat()).is_err(), "extended");
    *file.get_mut(at).unwrap() ^= 1 << (corruption % 8);
    assert!(read(&file).is_err(), "a bit of byte {at} is flipped");
}

/// A stream whose contents outlast the writer.
#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
