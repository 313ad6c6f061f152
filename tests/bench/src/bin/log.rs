//! Compares batched WAL appends with one sync per entry, and with a log stored in RocksDB.
//!
//! Each group has a thread that appends a batch of random entries, waits until it is durable, and repeats; old
//! entries are purged continuously. The two logs run alternately in the same directory, both with group commit.
//! Prints entries per second and checks two ratios: batching gives one group 10 times the throughput of
//! per-entry syncs, and all groups together reach 3 times that of RocksDB. With few groups both logs are
//! disk-bound.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout)]
#![allow(clippy::indexing_slicing)]

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use bench::Verdict;
use bytes::Bytes;
use clap::Parser;
use kvcore_storage::wal::{Log, Options, Position, Record, Tag, Wal};
use kvcore_types::{GroupId, PartitionId, ReplicaId};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

const GROUPS: u16 = 64;
/// Entries per sync of a group.
const BATCH: u64 = 256;
/// Bytes per entry.
const PAYLOAD: usize = 256;
/// After this many entries, a group purges all but the last `KEEP`.
const PURGE_INTERVAL: u64 = 4096;
const KEEP: u64 = 1024;

/// Compares log implementations.
#[derive(Parser)]
struct CommandLine {
    /// Seconds per implementation in each of three turns
    #[arg(long, default_value_t = 4)]
    seconds: u64,
    /// Directory for the logs [default: a temporary directory]
    #[arg(long)]
    dir: Option<PathBuf>,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let scratch = match &args.dir {
        Some(dir) => tempfile::tempdir_in(dir),
        None => tempfile::tempdir(),
    }
    .unwrap();
    let turn = Duration::from_secs(args.seconds);
    let wal = Wal::open(scratch.path().join("segments").as_path(), Options::default()).unwrap();
    let rocks = Rocks::open(&scratch.path().join("rocks"));
    let mut verdict = Verdict::default();
    println!("entries/s of {PAYLOAD} random bytes, in three turns of {turn:?} each");
    for groups in [1, 4, GROUPS] {
        let mut ours = Tally::default();
        let mut theirs = Tally::default();
        for _ in 0..3 {
            ours.time(turn, groups, BATCH, |group| wal_appender(&wal, group));
            theirs.time(turn, groups, BATCH, |group| rocks.appender(group));
        }
        let ours = ours.rate();
        let theirs = theirs.rate();
        println!(
            "  {groups:>2} groups, batches of {BATCH}: {ours:>9.0}, in RocksDB {theirs:>9.0}, ratio {:.2}",
            ours / theirs
        );
        if groups == 1 {
            let mut single = Tally::default();
            single.time(turn, 1, 1, |group| wal_appender(&wal, group));
            println!("   one group, one sync per entry: {:>9.0}", single.rate());
            verdict.at_least("speedup over one sync per entry", ours / single.rate(), 10.0);
        }
        if groups == GROUPS {
            verdict.at_least("speedup over a log in RocksDB", ours / theirs, 3.0);
        }
    }
    wal.close().unwrap();
    verdict.code()
}

#[derive(Default)]
struct Tally {
    entries: u64,
    elapsed: Duration,
}

impl Tally {
    /// Appends batches of `entries` from one thread per group for `turn`.
    fn time<A: FnMut(&[Bytes])>(
        &mut self,
        turn: Duration,
        groups: u16,
        entries: u64,
        appender: impl Fn(u16) -> A + Sync,
    ) {
        let stop = AtomicBool::new(false);
        let appended = AtomicU64::new(0);
        let started = Instant::now();
        thread::scope(|scope| {
            for group in 0..groups {
                let stop = &stop;
                let appended = &appended;
                let appender = &appender;
                scope.spawn(move || {
                    let mut append = appender(group);
                    let mut payloads = Payloads::new(group);
                    while !stop.load(Ordering::Relaxed) {
                        append(&payloads.next(entries));
                        appended.fetch_add(entries, Ordering::Relaxed);
                    }
                });
            }
            thread::sleep(turn);
            stop.store(true, Ordering::Relaxed);
        });
        self.elapsed += started.elapsed();
        self.entries += appended.load(Ordering::Relaxed);
    }

    fn rate(&self) -> f64 {
        self.entries as f64 / self.elapsed.as_secs_f64()
    }
}

/// Slices of a 1 MiB random buffer, so that generating payloads is cheap.
struct Payloads {
    random_bytes: Bytes,
    rng: SmallRng,
}

impl Payloads {
    fn new(seed: u16) -> Payloads {
        let mut rng = SmallRng::seed_from_u64(seed.into());
        let mut random_bytes = vec![0; 1 << 20];
        rng.fill_bytes(&mut random_bytes);
        Payloads { random_bytes: random_bytes.into(), rng }
    }

    fn next(&mut self, count: u64) -> Vec<Bytes> {
        let slice = || {
            let at = self.rng.random_range(0..self.random_bytes.len() - PAYLOAD);
            self.random_bytes.slice(at..at + PAYLOAD)
        };
        std::iter::repeat_with(slice).take(count as usize).collect()
    }
}

fn wal_appender(wal: &Wal, group: u16) -> impl FnMut(&[Bytes]) + use<> {
    let group = GroupId::Partition(PartitionId(group));
    let log: Log = wal.log(Tag { group, replica: ReplicaId(1) }).unwrap();
    let mut last = log.state().last.map_or(0, |position| position.index);
    move |payloads: &[Bytes]| {
        let before = last;
        let records = payloads.iter().map(|payload| {
            last += 1;
            let position = Position { term: 1, index: last };
            Record { position, kind: 1, payload: payload.clone() }
        });
        let (sender, receiver) = sync_channel(1);
        log.append(
            records.collect(),
            Box::new(move |done| sender.send(done).expect("the receiver is waiting")),
        );
        if before / PURGE_INTERVAL != last / PURGE_INTERVAL && last > KEEP {
            log.purge(Position { term: 1, index: last - KEEP }, Box::new(|_| ()));
        }
        receiver.recv().unwrap().unwrap();
    }
}

/// Logs in RocksDB, keyed by group and index, and synced through RocksDB's WAL.
struct Rocks {
    database: rocksdb::DB,
    last: Vec<AtomicU64>,
}

impl Rocks {
    fn open(dir: &Path) -> Rocks {
        let mut options = rocksdb::Options::default();
        options.create_if_missing(true);
        options.set_write_buffer_size(64 << 20);
        options.set_max_write_buffer_number(4);
        options.set_max_background_jobs(2);
        options.set_recycle_log_file_num(4);
        options.set_compression_type(rocksdb::DBCompressionType::Lz4);
        let database = rocksdb::DB::open(&options, dir).unwrap();
        Rocks { database, last: (0..GROUPS).map(|_| AtomicU64::new(0)).collect() }
    }

    fn appender(&self, group: u16) -> impl FnMut(&[Bytes]) {
        let last = &self.last[usize::from(group)];
        move |payloads: &[Bytes]| {
            let before = last.fetch_add(payloads.len() as u64, Ordering::Relaxed);
            let after = before + payloads.len() as u64;
            let mut batch = rocksdb::WriteBatch::default();
            for (index, payload) in (before + 1..).zip(payloads) {
                batch.put(key(group, index), payload);
            }
            if before / PURGE_INTERVAL != after / PURGE_INTERVAL && after > KEEP {
                batch.delete_range(key(group, 0), key(group, after - KEEP));
            }
            let mut synced = rocksdb::WriteOptions::default();
            synced.set_sync(true);
            self.database.write_opt(batch, &synced).unwrap();
        }
    }
}

fn key(group: u16, index: u64) -> [u8; 10] {
    let mut key = [0; 10];
    key[..2].copy_from_slice(&group.to_be_bytes());
    key[2..].copy_from_slice(&index.to_be_bytes());
    key
}
