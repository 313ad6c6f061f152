//! Put-to-event and lock hand-over latency, one operation at a time.

use std::time::{Duration, Instant};

use bench::Latencies;
use bytes::Bytes;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::connection::{Locker, Servers, sequence, value};
use super::{Benchmark, TIMEOUT, ratio};
use crate::workload::System;

/// Enough keys to cover all partitions.
const KEYS: u64 = 64;

/// The time that a waiter gets to queue up for the lock. An etcd waiter's watch starts unsynced, and would add up to
/// 100 ms to a hand-over that comes sooner.
const QUEUEING: Duration = Duration::from_millis(120);

/// Locks that are handed over in turn, so that queueing does not limit the number of samples.
const LOCKS: usize = 8;

/// The pause before each hand-over, in which the requests that follow the previous one finish.
const PAUSE: Duration = Duration::from_millis(15);

/// Measures from the start of a put to its event at a watcher on another connection.
pub fn put_to_event(benchmark: &Benchmark<'_>, clusters: &[Servers]) -> Value {
    let totals = benchmark.take_turns(clusters, |servers, round, latencies| {
        let [writer, watcher] = [(); 2].map(|()| servers.connect_direct(benchmark.runtime));
        benchmark.runtime.block_on(async {
            let prefix = format!("latency/{round}/");
            let mut events = watcher.watch(&prefix, 1).await.remove(0);
            let mut count = 0;
            let step = async || {
                count += 1;
                let key = Bytes::from(format!("{prefix}{}", count % KEYS));
                let value = value(count);
                let started = Instant::now();
                let receive = async {
                    let mut received = None;
                    while received.is_none() {
                        events
                            .receive(|_, _, value| received = Some(sequence(value)))
                            .await
                            .unwrap();
                    }
                    assert_eq!(received, Some(Some(count)), "the event does not match the put");
                    started.elapsed()
                };
                tokio::join!(writer.put(key, value), receive).1
            };
            sample(benchmark.plan.warm_up, benchmark.plan.seconds, latencies, step).await;
        });
    });
    report("put to event", &totals)
}

/// Measures from the start of a release to the acquisition by a waiter on another connection.
pub fn handover(benchmark: &Benchmark<'_>, clusters: &[Servers]) -> Value {
    let totals = benchmark.take_turns(clusters, |servers, round, latencies| {
        let connections = [(); 2].map(|()| servers.connect_direct(benchmark.runtime));
        benchmark.runtime.block_on(async {
            let lockers = [connections[0].locker().await, connections[1].locker().await];
            let one_at_a_time = Mutex::new(());
            let locks = (0..LOCKS).map(|nth| {
                let name = Bytes::from(format!("handover/{round}/{nth}"));
                alternate(benchmark, name, lockers.each_ref(), &one_at_a_time)
            });
            join_all(locks).await.iter().for_each(|lock| Latencies::add(latencies, lock));
        });
    });
    report("lock hand-over", &totals)
}

/// Passes one lock back and forth between two clients.
async fn alternate(
    benchmark: &Benchmark<'_>,
    name: Bytes,
    mut lockers: [&Locker<'_>; 2],
    one_at_a_time: &Mutex<()>,
) -> Latencies {
    let mut held = Some(lockers[0].lock(name.clone()).await);
    let step = async || {
        lockers.reverse();
        let acquire = async { (lockers[0].lock(name.clone()).await, Instant::now()) };
        let release = async {
            sleep(QUEUEING).await;
            let turn = one_at_a_time.lock().await;
            sleep(PAUSE).await;
            let started = Instant::now();
            held.take().unwrap().release().await;
            (started, turn)
        };
        let ((next, acquired), (started, _turn)) = tokio::join!(acquire, release);
        held = Some(next);
        acquired.checked_duration_since(started).expect("the lock has one holder at a time")
    };
    let mut latencies = Latencies::default();
    // Most of the time goes to pauses, so a p99 needs longer turns.
    sample(benchmark.plan.warm_up, 2.0 * benchmark.plan.seconds, &mut latencies, step).await;
    held.unwrap().release().await;
    latencies
}

/// Repeats a step, and records the times that it returns after the warm-up.
async fn sample(
    warm_up: f64,
    seconds: f64,
    latencies: &mut Latencies,
    mut step: impl AsyncFnMut() -> Duration,
) {
    for (seconds, latencies) in [(warm_up, &mut Latencies::default()), (seconds, latencies)] {
        let started = Instant::now();
        while started.elapsed().as_secs_f64() < seconds {
            latencies.record(timeout(TIMEOUT, step()).await.expect("the step completes"));
        }
    }
}

fn report(name: &str, totals: &[(System, Latencies)]) -> Value {
    let mut results = json!({});
    for (system, latencies) in totals {
        let system = system.name();
        let samples = latencies.count();
        let [p50, p99] = [0.5, 0.99].map(|fraction| latencies.quantile_ms(fraction));
        println!("{name}, {system}: p50 {p50:.2} ms, p99 {p99:.2} ms, {samples} samples");
        results[system] = json!({ "p50_ms": p50, "p99_ms": p99, "samples": samples });
    }
    let ratios = [0.5, 0.99].map(|fraction| ratio(totals, |total| total.quantile_ms(fraction)));
    if let [Some(p50), Some(p99)] = ratios {
        println!("{name}, distkv / etcd: p50 {p50:.2}, p99 {p99:.2} (lower is better)");
    }
    results
}
