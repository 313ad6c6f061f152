use std::fs;
use std::io::Cursor;
use std::path::Path;

use kvcore_types::config::ClusterConfig;
use kvcore_types::{Kind, Result};

use super::*;

fn header() -> Header {
    Header {
        rules: Default::default(),
        cluster: format!("{:032x}", 7),
        cluster_name: None,
        created_ms: 1_700_000_000_000,
        settings: ClusterConfig::default(),
        revision: 9,
        auto_split: false,
        auto_partitions: false,
        salvaged: false,
        tls: false,
        access: Vec::new(),
        runtime_settings: Default::default(),
        with_locks: false,
    }
}

fn block(key: &[u8]) -> Block {
    let mut encoded = Vec::new();
    Record { key, value: b"value", revision: 9, ttl_ms: 300 }.encode(&mut encoded).unwrap();
    Block::compress(&encoded, Totals { keys: 1, bytes: key.len() as u64 + 5, omitted: 1 })
}

fn begin(path: &Path, keys: &[&str]) -> Writer {
    let mut writer = Writer::open(Destination::File(path.into())).unwrap();
    writer.begin(header()).unwrap();
    keys.iter().for_each(|key| writer.block(&block(key.as_bytes())).unwrap());
    writer
}

fn sample() -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    begin(&dir.path().join("backup"), &["a", "b"]).finish().unwrap();
    fs::read(dir.path().join("backup")).unwrap()
}

fn keys(bytes: &[u8]) -> Result<Vec<Vec<u8>>> {
    let mut keys = Vec::new();
    Reader::open(Source::Stream(Box::new(Cursor::new(bytes.to_vec()))))?.read_all(
        &mut |records, _| {
            for record in records {
                assert_eq!((record.value, record.revision, record.ttl_ms), (&b"value"[..], 9, 300));
                keys.push(record.key.to_vec());
            }
            Ok(())
        },
    )?;
    Ok(keys)
}

#[test]
fn a_restarted_backup_reads_back_with_the_same_summary() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    let mut writer = begin(&path, &["discarded", "too"]);
    writer.begin(header()).unwrap();
    writer.block(&block(b"a")).unwrap();
    let written = writer.finish().unwrap();
    assert_eq!((written.keys, written.bytes, written.omitted), (1, 6, 1));
    assert_eq!(keys(&fs::read(&path).unwrap()).unwrap(), [b"a"]);
    let reader = Reader::open(Source::File(path)).unwrap();
    assert_eq!(reader.read_all(&mut |_, _| Ok(())).unwrap().0, written);
}

#[test]
fn every_truncation_and_every_flipped_bit_is_detected() {
    let whole = sample();
    assert_eq!(keys(&whole).unwrap(), [b"a", b"b"]);
    for length in 0..whole.len() {
        let error = keys(&whole[..length]).unwrap_err();
        assert!(error.message().contains("truncated"), "{length}: {error}");
    }
    for bit in 0..whole.len() * 8 {
        let mut changed = whole.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        let expected = match bit / 8 {
            0..14 => Kind::InvalidArgument,
            14..16 => Kind::Unsupported,
            _ => Kind::Corruption,
        };
        assert_eq!(keys(&changed).unwrap_err().kind(), expected, "bit {bit}");
    }
    assert!(keys(&whole.repeat(2)).unwrap_err().message().contains("after its end"));
}

#[test]
fn swapped_blocks_are_detected() {
    let mut bytes = sample();
    let frame =
        |at: usize| 9 + u32::from_le_bytes(bytes[at + 1..at + 5].try_into().unwrap()) as usize;
    let first = 16 + frame(16);
    let length = frame(first);
    bytes[first..first + 2 * length].rotate_left(length);
    assert!(keys(&bytes).unwrap_err().message().contains("checksum"));
}

#[test]
fn an_unfinished_backup_leaves_the_earlier_one_and_excludes_others() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    // A power failure may leave a zero-filled file.
    fs::write(path.with_extension("part"), [0; 100]).unwrap();
    begin(&path, &["old"]).finish().unwrap();
    let unfinished = begin(&path, &["new"]);
    let error = Writer::open(Destination::File(path.clone())).err().unwrap();
    assert!(error.message().contains("another backup"), "{error}");
    drop(unfinished);
    assert_eq!(keys(&fs::read(&path).unwrap()).unwrap(), [b"old"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn a_backup_is_not_replaced_by_another_cluster_or_a_salvage() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    begin(&path, &["old"]).finish().unwrap();
    for other in [
        Header { cluster: format!("{:032x}", 8), ..header() },
        Header { salvaged: true, ..header() },
    ] {
        let mut writer = Writer::open(Destination::File(path.clone())).unwrap();
        assert_eq!(writer.begin(other).unwrap_err().kind(), Kind::InvalidArgument);
    }
    assert_eq!(keys(&fs::read(&path).unwrap()).unwrap(), [b"old"]);
}

#[test]
fn other_files_are_never_replaced() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["notes", "other.part"] {
        fs::write(dir.path().join(name), "mine").unwrap();
    }
    for name in ["notes", "other", "", "missing/backup"] {
        let error = Writer::open(Destination::File(dir.path().join(name))).err().unwrap();
        assert_eq!(error.kind(), Kind::InvalidArgument, "{name}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    assert_eq!(fs::read(dir.path().join("other.part")).unwrap(), b"mine");
}

#[test]
fn restored_revisions_exceed_the_source_and_earlier_restores() {
    let start = header().created_ms;
    let backup = |revision, after_ms| Header { revision, created_ms: start + after_ms, ..header() };
    let restore =
        |header: &Header, after_ms| header.restored_revision(0, start + after_ms).unwrap();
    let first = restore(&header(), 1000);
    // A backup of the restored cluster, twice, and then the original one again.
    let later = backup(first + 500, 2000);
    let counters = [first, restore(&later, 3000), restore(&later, 4000), restore(&header(), 5000)];
    assert!(counters.is_sorted_by(|a, b| a + 1_000_000 <= *b), "{counters:?}");

    let ahead = backup(1 << 55, 0);
    assert_eq!(
        [restore(&ahead, 0), restore(&ahead, 1)],
        [0, 1000].map(|more| (1 << 55) + (1 << 40) + more)
    );
    for wrong_clock in [0, start - 400_000] {
        assert!(later.restored_revision(0, wrong_clock).unwrap() > later.revision + (1 << 40));
    }
    assert_eq!(header().restored_revision(1 << 60, start).unwrap(), 1 << 60);
    assert_eq!(
        header().restored_revision(1 << 61, start).unwrap_err().kind(),
        Kind::InvalidArgument
    );
}

#[test]
fn an_old_backup_loses_expired_keys_but_no_job() {
    let state = "_queues/mail/state/0123456789abcdef0123456789abcdef";
    let ttl_after = |key: &str, value: &str, ttl_ms, age_ms| {
        let record = Record { key: key.as_bytes(), value: value.as_bytes(), revision: 1, ttl_ms };
        record.aged(age_ms).map(|record| record.ttl_ms)
    };
    assert_eq!(ttl_after("key", "value", 0, 9000), Some(0));
    assert_eq!(ttl_after("key", "value", 5000, 4000), Some(1000));
    assert_eq!(ttl_after("key", "value", 5000, 5000), None);
    let delayed = "2";
    let claimed = "13";
    assert_eq!(ttl_after(state, delayed, 5000, 9000), Some(1));
    assert_eq!(ttl_after(state, claimed, 5000, 9000), Some(5000));
    for held in ["_locks/payout", "_elections/leader"] {
        assert_eq!(ttl_after(held, "holder", 5000, 9000), Some(5000));
    }
}

#[test]
fn locks_count_as_omitted_unless_the_reader_asks_for_them() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    begin(&path, &["_elections/a", "_locks/a", "a"]).finish().unwrap();
    let read = |reader: Reader| {
        let mut visited = 0;
        let mut count = |records: &[Record<'_>], _| {
            visited += records.len() as u64;
            Ok(())
        };
        let (info, _) = reader.read_all(&mut count).unwrap();
        assert_eq!(info.keys, visited);
        (info.keys, info.bytes, info.omitted)
    };
    let open = || Reader::open(Source::File(path.clone())).unwrap();
    assert_eq!(read(open()), (1, 6, 5));
    assert_eq!(read(open().with_locks()), (3, 36, 3));
}

#[test]
fn default_settings_are_left_out_and_invalid_ones_are_refused() {
    let json = serde_json::to_string(&header()).unwrap();
    assert!(!json.contains("runtime_settings") && !json.contains("with_locks"), "{json}");
    assert_eq!(serde_json::from_str::<Header>(&json).unwrap(), header());

    let mut tuned = header();
    tuned.runtime_settings.tuning.moves_per_node = 0;
    assert!(tuned.validate().is_err());
    tuned.runtime_settings.tuning.moves_per_node = 4;
    tuned.validate().unwrap();
    tuned.runtime_settings.split_size = Some(1);
    assert!(tuned.validate().is_err());
}
