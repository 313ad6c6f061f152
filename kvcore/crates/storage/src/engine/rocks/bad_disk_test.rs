//! Tests the engine on a failing or full disk, each case in its own process.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::tempdir;

use super::tests::{noise, numbers, open, open_with_memory, write, write_both};
use super::*;
use crate::engine::testing::{TIMEOUT, put, skip};

/// Runs another test of this file in a process of its own, made by a shell script that ends with
/// `exec "$@"`. Returns whether the script got that far.
fn run_in_subprocess(test: &str, script: &str, dir: &Path) -> bool {
    let name = format!("engine::rocks::bad_disk_test::{test}");
    let output = Command::new("sh")
        .args(["-c", script, "sh"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", &name, "--ignored", "--nocapture"])
        .env("DISTKV_TEST_DIRECTORY", dir)
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap()).concat();
    println!("{text}");
    if !text.contains("running 1 test") {
        return false;
    }
    assert!(output.status.success(), "the test in the other process failed");
    true
}

fn test_directory() -> PathBuf {
    PathBuf::from(std::env::var_os("DISTKV_TEST_DIRECTORY").unwrap())
}

/// RocksDB treats all write errors except a full disk alike, so a file size limit of 1 MiB simulates a disk failure.
#[test]
fn a_disk_error_is_fatal_until_reopen() {
    let root = tempdir().unwrap();
    let script = r#"trap "" XFSZ; ulimit -S -f 1024 && exec "$@""#;
    assert!(run_in_subprocess("with_a_file_size_limit", script, root.path()), "no such limit");
}

#[test]
#[ignore = "run by a_disk_error_is_fatal_until_reopen"]
fn with_a_file_size_limit() {
    let dir = test_directory().join("state");
    let engine = open_with_memory(&dir, 64 << 20);
    write_both(&engine, 1, 10);
    engine.flush().unwrap();
    let batch = put(2_u32.to_be_bytes(), noise(2, 2 * 1024 * 1024));
    engine.write(&batch).unwrap();
    assert!(engine.failure().is_none());
    let error = engine.flush().unwrap_err();
    assert_eq!(error.kind(), Kind::Internal, "{error:?}");
    assert!(error.to_string().contains("File too large"), "{error}");
    let failure = engine.failure().unwrap();
    assert_eq!(failure.kind(), Kind::Internal, "{failure:?}");
    assert_eq!(engine.write(&batch).unwrap_err().kind(), Kind::Internal);
    assert_eq!(numbers(&engine, Family::Data), [1, 2]);
    assert_eq!(engine.get_persisted(Family::Data, &2_u32.to_be_bytes()).unwrap(), None);
    drop(engine);
    let engine = open_with_memory(&dir, 64 << 20);
    assert!(engine.failure().is_none());
    assert_eq!(numbers(&engine, Family::Data), [1]);
    write_both(&engine, 3, 10);
    engine.flush().unwrap();
}

/// Runs a test on a file system of `mib` MiB, if mounting is permitted.
fn on_a_small_disk(test: &str, mib: usize) {
    let root = tempdir().unwrap();
    let script = format!(
        r#"exec unshare --user --map-root-user --mount sh -c '
        mount -t tmpfs -o size={mib}m small "$DISTKV_TEST_DIRECTORY" && exec "$@"' sh "$@""#
    );
    if !run_in_subprocess(test, &script, root.path()) {
        skip("namespaces", "mounting is not permitted");
    }
}

#[test]
fn a_full_disk_loses_nothing_and_recovers() {
    on_a_small_disk("without_space_to_flush", 32);
}

#[test]
fn compaction_reports_a_full_disk_and_recovers() {
    on_a_small_disk("without_space_to_compact", 128);
}

/// Retries until a write succeeds. The documented recovery time is 10 seconds, which must also cover other steps.
fn assert_recovers(mut try_write: impl FnMut() -> Result<()>) {
    let since = Instant::now();
    while let Err(error) = try_write() {
        assert!(error.kind().retryable(), "{error:?}");
        assert!(since.elapsed() < Duration::from_secs(9), "not recovered: {error:?}");
        std::thread::sleep(Duration::from_millis(10));
    }
    println!("writes resumed {:?} after space was freed", since.elapsed());
}

#[test]
#[ignore = "run by a_full_disk_loses_nothing_and_recovers"]
fn without_space_to_flush() {
    let small_disk = test_directory();
    let dir = small_disk.join("state");
    let ballast = small_disk.join("ballast");
    let engine = open(&dir);
    fs::write(&ballast, vec![0; 12 * 1024 * 1024]).unwrap();
    let try_write = |number: u32| {
        let key = number.to_be_bytes().to_vec();
        let mut batch = Batch::new();
        batch.put(Family::Data, key.clone(), noise(number, 10_000));
        batch.put(Family::Meta, key, "");
        engine.write(&batch)
    };
    let mut written = 0;
    let error = loop {
        match try_write(written) {
            Ok(()) => written += 1,
            Err(error) if error.kind() == Kind::Overloaded => {
                std::thread::sleep(Duration::from_millis(1));
            }
            Err(error) => break error,
        }
        assert!(written < 10_000, "the file system is not small");
    };
    assert_eq!(error.kind(), Kind::StorageFull, "{error:?}");
    assert_eq!(engine.flush().unwrap_err().kind(), Kind::StorageFull);
    assert_eq!(numbers(&engine, Family::Data), (0..written).collect::<Vec<_>>());
    assert!(engine.failure().is_none(), "a full disk is not fatal");

    fs::remove_file(&ballast).unwrap();
    assert_recovers(|| try_write(written));
    engine.flush().unwrap();
    drop(engine);
    let engine = open(&dir);
    for family in [Family::Data, Family::Meta] {
        assert_eq!(numbers(&engine, family), (0..=written).collect::<Vec<_>>());
    }
}

/// Flushes still have space here, and RocksDB stalls writers as for any compaction backlog.
#[test]
#[ignore = "run by compaction_reports_a_full_disk_and_recovers"]
fn without_space_to_compact() {
    const PAIRS: u32 = 3_400; // 33 MiB, slightly more than the free space.
    let small_disk = test_directory();
    let dir = small_disk.join("state");
    let ballast = small_disk.join("ballast");
    let engine = open_with_memory(&dir, 16 << 20);
    for number in 0..PAIRS {
        write(&engine, &put(number.to_be_bytes(), noise(number, 10_000)));
    }
    engine.flush().unwrap();
    let data = handle(&engine.database, Family::Data).unwrap();
    engine.database.compact_range_cf(data, None::<&[u8]>, None::<&[u8]>);
    engine.database.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
    fs::write(&ballast, vec![0; 64 * 1024 * 1024]).unwrap();

    let mut round = 0;
    let mut versions = vec![0; PAIRS as usize];
    let mut try_write = || -> Result<()> {
        // Spread over all keys, so that every compaction has to copy nearly everything.
        let number = round * 401 % PAIRS;
        engine.write(&put(number.to_be_bytes(), noise(number + round, 10_000)))?;
        versions[number as usize] = round;
        round += 1;
        Ok(())
    };
    let since = Instant::now();
    let wait = || {
        assert!(since.elapsed() < TIMEOUT, "compaction did not run out of space");
        std::thread::sleep(Duration::from_millis(1));
    };
    // Few tables, for a small disk.
    let few = [("level0_file_num_compaction_trigger", "4")];
    engine.database.set_options_cf(data, &few).unwrap();
    // Enough tables to trigger a compaction. After three failures, its partial output has been deleted.
    while backlog::level_0(&engine.database).unwrap() < 4 {
        for _ in 0..90 {
            try_write().unwrap();
        }
        engine.flush().unwrap();
    }
    let errors = rocksdb::properties::BACKGROUND_ERRORS;
    while engine.database.property_int_value(errors).unwrap().unwrap() < 3 {
        wait();
    }
    // As if there were many more tables.
    let stop = [("level0_slowdown_writes_trigger", "4"), ("level0_stop_writes_trigger", "4")];
    engine.database.set_options_cf(data, &stop).unwrap();
    let error = loop {
        match try_write() {
            Ok(()) => {}
            Err(error) if error.kind() == Kind::Overloaded => wait(),
            Err(error) => break error,
        }
    };
    assert_eq!(error.kind(), Kind::StorageFull, "{error:?}");
    assert!(error.message().contains("no disk space for compaction"), "{error}");
    assert!(engine.failure().is_none(), "a full disk is not fatal");
    assert_eq!(engine.flush().unwrap_err().kind(), Kind::StorageFull);

    fs::remove_file(&ballast).unwrap();
    assert_recovers(&mut try_write);
    for (number, round) in (0..PAIRS).zip(versions) {
        let value = engine.get(Family::Data, &number.to_be_bytes()).unwrap().unwrap();
        assert!(value == noise(number + round, 10_000), "a value was lost");
    }
}
