//! Puts and gets while many keys expire at the same time.
//!
//! Each batch of keys gets the time until a common deadline as its TTL. The deadline is estimated from a trial load,
//! so that it comes after the last batch.

use std::cell::Cell;
use std::time::{Duration, Instant};

use bench::Latencies;
use bytes::Bytes;
use cluster::{TestEnv, retrying_client};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use kvcore::api::{CallOptions, Change, Client, ClientOptions, CommitOptions, Consistency, Expiry};
use serde_json::{Value, json};
use tokio::time::{sleep, sleep_until};

use super::connection::{start_distkv, value};
use super::{Benchmark, TIMEOUT};

const PREFIX: &str = "expiring/";
const BATCH: u64 = 1000;
const BATCHES_IN_FLIGHT: usize = 8;

/// The trial load has this fraction of the keys.
const TRIAL: u64 = 20;

/// Callers that alternate puts and gets, each with one call in flight.
const CALLERS: u64 = 16;

/// Keys that are polled to see when expiry has finished. Counting all of them each time would be a load of its own.
const SAMPLE: usize = 256;
const POLL: Duration = Duration::from_millis(100);
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(600);

/// The outcomes of puts and gets.
#[derive(Default)]
struct Calls {
    /// Includes failed calls.
    latencies: Latencies,
    failed: u64,
    reason: Option<String>,
}

pub fn run(benchmark: &Benchmark<'_>) -> Result<Value, String> {
    let keys = benchmark.sizes.expiring_keys;
    let env = TestEnv::new();
    let cluster = start_distkv(&env);
    let loader = retrying_client(&cluster.endpoints());
    // With the default timeout, so that a call fails when it would for a user.
    let client = Client::connect(&cluster.endpoints(), ClientOptions::default())
        .wait()
        .expect("the client connects");
    let baseline = Duration::from_secs_f64(benchmark.plan.seconds);
    let outcome = benchmark.runtime.block_on(measure(&loader, &client, keys, baseline));
    loader.close();
    client.close();
    let ([before, during], gone) = outcome?;

    let name = format!("{keys} keys expiring");
    let mut results = json!({ "keys": keys, "seconds": gone.as_secs_f64() });
    for (phase, Calls { latencies, failed, reason }) in [("before", before), ("during", during)] {
        let calls = latencies.count();
        let [p50, p99, max] = [0.5, 0.99, 1.0].map(|fraction| latencies.quantile_ms(fraction));
        let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
        println!(
            "{name}, {phase}: {failed} of {calls} calls failed{reason}, p50 {p50:.2} ms, p99 {p99:.2} ms, max {max:.0} ms"
        );
        results[phase] = json!({ "calls": calls, "failed": failed, "p50_ms": p50, "p99_ms": p99, "max_ms": max });
    }
    println!("{name}: all gone {:.1} s after their deadline", gone.as_secs_f64());
    Ok(results)
}

/// The calls before and during expiry, and the time from the deadline until no key is left.
async fn measure(
    loader: &Client,
    client: &Client,
    keys: u64,
    baseline: Duration,
) -> Result<([Calls; 2], Duration), String> {
    let started = Instant::now();
    let trial = keys.div_ceil(TRIAL).max(BATCH * BATCHES_IN_FLIGHT as u64).min(keys).max(1);
    load(loader, "trial/", trial, started + Duration::from_secs(86_400)).await?;
    let estimate = started.elapsed().mul_f64(keys as f64 / trial as f64);
    // The trial's keys fit into the memtable, so they load about twice as fast.
    let deadline = Instant::now() + 3 * estimate + baseline + Duration::from_secs(5);
    let started = Instant::now();
    load(loader, PREFIX, keys, deadline).await?;
    let elapsed = started.elapsed();
    let stored = count(loader).await;
    println!("{keys} keys expiring: loaded in {elapsed:.1?}, estimated {estimate:.1?}");
    if Instant::now() + baseline / 2 > deadline {
        return Err("the expiring keys took much longer to load than the trial predicted".into());
    }
    if stored != keys {
        return Err(format!("only {stored} of {keys} keys exist before their deadline"));
    }

    sleep_until((deadline - baseline).into()).await;
    let before = call(client, || Instant::now() >= deadline).await;
    let finished = Cell::new(false);
    let expire = async {
        let expired = tokio::time::timeout(EXPIRY_TIMEOUT, wait_until_gone(loader, keys)).await;
        finished.set(true);
        expired
            .map(|()| deadline.elapsed())
            .map_err(|_| format!("keys remain after {EXPIRY_TIMEOUT:?}"))
    };
    let (during, gone) = tokio::join!(call(client, || finished.get()), expire);
    Ok(([before, during], gone?))
}

fn key(prefix: &str, nth: u64) -> Bytes {
    format!("{prefix}{nth:08}").into()
}

async fn load(client: &Client, prefix: &str, keys: u64, deadline: Instant) -> Result<(), String> {
    let batches = stream::iter(0..keys.div_ceil(BATCH)).map(|batch| {
        let ttl = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        let put =
            |nth| (Change::Put { key: key(prefix, nth), value: value(nth) }, Expiry::After(ttl));
        let (writes, expiries) = (batch * BATCH..keys.min((batch + 1) * BATCH)).map(put).unzip();
        client.commit(Vec::new(), writes, CommitOptions { expiries, ..CommitOptions::default() })
    });
    let loaded = batches.buffer_unordered(BATCHES_IN_FLIGHT).try_for_each(async |_| Ok(())).await;
    loaded.map_err(|error| format!("cannot load the expiring keys: {error}"))
}

async fn count(client: &Client) -> u64 {
    let options = CallOptions { timeout: Some(TIMEOUT), ..CallOptions::default() };
    client.count(PREFIX.into(), options).await.expect("the keys are counted")
}

async fn wait_until_gone(client: &Client, keys: u64) {
    // The keys that were written last, and an even spread of all.
    let spread = (0..keys).step_by((keys as usize).div_ceil(SAMPLE).max(1));
    let sample: Vec<_> =
        (0..keys).rev().take(SAMPLE).chain(spread).map(|nth| key(PREFIX, nth)).collect();
    // Any other consistency level would delete the expired keys that it reads.
    let stale = CallOptions { consistency: Consistency::Stale, ..CallOptions::default() };
    loop {
        let found = client.get_many(sample.clone(), stale.clone()).await;
        let absent = found.is_ok_and(|found| found.iter().all(|entry| matches!(entry, Ok(None))));
        if absent && count(client).await == 0 {
            return;
        }
        sleep(POLL).await;
    }
}

/// Puts and gets other keys until `stop` returns true.
async fn call(client: &Client, stop: impl Fn() -> bool) -> Calls {
    let caller = async |caller: u64| {
        let mut calls = Calls::default();
        for nth in (0..).take_while(|_| !stop()) {
            let key = key("other/", caller * 1000 + nth / 2 % 1000);
            let started = Instant::now();
            let error = match nth % 2 {
                0 => client.put(key, value(nth), CallOptions::default()).await.err(),
                _ => client.get(key, CallOptions::default()).await.err(),
            };
            calls.latencies.record(started.elapsed());
            if let Some(error) = error {
                calls.failed += 1;
                calls.reason = Some(error.to_string());
                // A call that fails at once would never let the other callers run.
                tokio::task::yield_now().await;
            }
        }
        calls
    };
    let mut all = Calls::default();
    for calls in join_all((0..CALLERS).map(caller)).await {
        all.latencies.add(&calls.latencies);
        all.failed += calls.failed;
        all.reason = all.reason.or(calls.reason);
    }
    all
}
