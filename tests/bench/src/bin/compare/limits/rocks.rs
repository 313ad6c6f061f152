//! RocksDB with a node's options, and without a WAL or the write buffer in front of it.

use std::thread;
use std::time::{Duration, Instant};

use kvcore::engine::{Batch, Engine, Family, RocksEngine, RocksOptions};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use crate::operation::Data;
use crate::plan::Plan;
use crate::usage::wait_idle;
use crate::workload::VALUE_BYTES;

/// RocksDB's part of a node's default `memory_limit`.
const MEMORY: usize = 256 << 20;
const BATCH: u64 = 256;

/// Puts per second of each of three instances.
pub fn put_rate(plan: &Plan) -> f64 {
    let engines = [(); 3].map(|()| filled(plan, MEMORY));
    let total = rate(plan, engines.len(), |nth, data, random| {
        let keys = Vec::from_iter((0..BATCH).map(|_| random.random_range(0..data.keys)));
        write(&engines[nth].0, data, keys, random);
    });
    total / engines.len() as f64
}

/// Gets per second on all cores. Each of three nodes would serve a third of the keys from its own cache.
pub fn get_rates(plan: &Plan, rounds: usize) -> Vec<f64> {
    let (store, cores) = (filled(plan, 3 * MEMORY), thread::available_parallelism().unwrap());
    let gets = |_, data: &Data, random: &mut SmallRng| {
        for _ in 0..BATCH {
            store.0.get(Family::Data, &data.any_key(random)).unwrap().expect("the key exists");
        }
    };
    (0..rounds).map(|_| rate(plan, cores.get(), gets)).collect()
}

fn filled(plan: &Plan, memory_limit: usize) -> (RocksEngine, TempDir) {
    let dir = TempDir::new().unwrap();
    // The instances of one process share their background threads, so these are those of three nodes.
    let background_jobs = 3 * RocksOptions::default().background_jobs;
    let options = RocksOptions { memory_limit, background_jobs, ..RocksOptions::default() };
    let engine = RocksEngine::open(dir.path(), options).unwrap();
    let (data, mut random) = (Data::new(plan.keys, VALUE_BYTES), SmallRng::seed_from_u64(0));
    for first in (0..plan.keys).step_by(BATCH as usize) {
        write(&engine, &data, first..plan.keys.min(first + BATCH), &mut random);
    }
    engine.flush().unwrap();
    wait_idle(&[std::process::id()]);
    (engine, dir)
}

fn write(
    engine: &RocksEngine,
    data: &Data,
    keys: impl IntoIterator<Item = u64>,
    random: &mut SmallRng,
) {
    let mut batch = Batch::new();
    keys.into_iter().for_each(|nth| batch.put(Family::Data, data.key(nth), data.value(random)));
    engine.write_waiting(&batch, Duration::from_secs(60)).unwrap();
}

/// The operations per second of all threads. A step does `BATCH` of them.
fn rate(plan: &Plan, threads: usize, step: impl Fn(usize, &Data, &mut SmallRng) + Sync) -> f64 {
    let run = &|nth| {
        let data = Data::new(plan.keys, VALUE_BYTES);
        let mut random = SmallRng::seed_from_u64(rand::random());
        let [_, rate] = [plan.warm_up, plan.seconds].map(|seconds| {
            let (started, mut done) = (Instant::now(), 0);
            while started.elapsed().as_secs_f64() < seconds {
                step(nth, &data, &mut random);
                done += BATCH;
            }
            done as f64 / started.elapsed().as_secs_f64()
        });
        rate
    };
    thread::scope(|scope| {
        let threads = Vec::from_iter((0..threads).map(|nth| scope.spawn(move || run(nth))));
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    })
}
