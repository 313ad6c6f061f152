//! Measures the time to the first key of a scan before and after the first fifth of the keys is deleted.
//!
//! A scan has to skip deleted keys until a compaction discards them, so the time is reported as it changes.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::ops::Range;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bench::Verdict;
use bytes::Bytes;
use clap::Parser;
use cluster::{Cluster, TestEnv, retrying_client};
use kvcore::api::{CallOptions, Change, Client, ScanOptions};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

const BATCH: usize = 2000;
/// Scans per median. They are 50 ms apart.
const SCANS: usize = 21;

/// Measures scans that start in a deleted range.
#[derive(Parser)]
struct CommandLine {
    /// Number of keys
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Seconds after the deletion at which the target applies
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

fn main() -> ExitCode {
    let args = CommandLine::parse();
    let env = TestEnv::new();
    let cluster = Cluster::of(&env, 3, &[]);
    cluster.wait_balanced(Duration::from_secs(60));
    let client = retrying_client(&cluster.endpoints());
    let mut random = SmallRng::seed_from_u64(1);
    change(&client, 0..args.keys, |key| {
        let mut value = vec![0; 256];
        random.fill_bytes(&mut value);
        Change::Put { key, value: value.into() }
    });
    // The lowest median, so that compactions after the load do not inflate the baseline.
    let before = (0..args.seconds).map(|_| first_key(&client, 0)).min().unwrap();
    println!("before the deletion: {before:.2?}");

    let deleted = args.keys / 5;
    change(&client, 0..deleted, |key| Change::Delete { key });
    let started = Instant::now();
    let ratio = loop {
        let since = started.elapsed();
        let after = first_key(&client, deleted);
        let ratio = after.div_duration_f64(before);
        println!("{since:>8.1?} after it: {after:.2?}, {ratio:.1} times as long");
        if since.as_secs() >= args.seconds {
            break ratio;
        }
    };
    let mut verdict = Verdict::default();
    verdict.at_most("time to the first key, relative to the baseline", ratio, 3.0);
    verdict.code()
}

fn key(number: u64) -> Bytes {
    format!("key-{number:012}").into()
}

fn change(client: &Client, keys: Range<u64>, mut change: impl FnMut(Bytes) -> Change) {
    for first in keys.clone().step_by(BATCH) {
        let changes = (first..keys.end).take(BATCH).map(key).map(&mut change).collect();
        let results = client.batch(changes, CallOptions::default()).wait().unwrap();
        assert!(results.iter().all(Result::is_ok), "a change failed");
    }
}

/// The median time to the first key, which must be the expected one.
fn first_key(client: &Client, expected: u64) -> Duration {
    let mut times = [(); SCANS].map(|()| {
        sleep(Duration::from_millis(50));
        let started = Instant::now();
        let pairs = client.scan(ScanOptions::default()).unwrap().next().wait().unwrap();
        assert_eq!(pairs[0].key, key(expected));
        started.elapsed()
    });
    times.sort_unstable();
    times[SCANS / 2]
}
