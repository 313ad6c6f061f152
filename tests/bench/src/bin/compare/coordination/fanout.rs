//! Events per second delivered to many watchers of one prefix.
//!
//! A turn makes a fixed number of puts, and lasts from the first put until the last watcher has the last event. So a
//! system gains nothing by accepting writes faster than it delivers them. Each writer numbers the values of its own
//! key, and an event counts only if it is the next one of that key for its watcher.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::runtime::Builder;

use super::connection::{Connection, Events, Servers, sequence, value};
use super::{Benchmark, TIMEOUT, ratio};

/// Writers with one put in flight each, on one connection.
const WRITERS: usize = 16;

/// Connections that open their watchers at the same time.
const OPEN_CONCURRENCY: usize = 32;

#[derive(Default)]
struct Total {
    verified: u64,
    missing: u64,
    time: Duration,
    /// The time until the last put was acknowledged.
    writing: Duration,
}

impl Total {
    fn rate(&self) -> f64 {
        self.verified as f64 / self.time.as_secs_f64()
    }
}

pub fn run(benchmark: &Benchmark<'_>, clusters: &[Servers]) -> Value {
    // distkv's client decodes on several threads, so etcd's gets as many.
    let runtime = Builder::new_multi_thread().enable_all().build().unwrap();
    let watchers = benchmark.sizes.watchers;
    let puts = benchmark.sizes.fanout_puts.div_ceil(WRITERS);
    let mut layouts = Vec::new();
    for &count in &benchmark.sizes.connections {
        let name = format!("{watchers} watchers on {count} connections");
        let needed = 4 * count + 256;
        if open_file_limit().is_some_and(|limit| limit < needed) {
            println!("{name}: skipped, needs `ulimit -n {needed}`");
            continue;
        }
        let totals = benchmark.take_turns(clusters, |servers, round, total| {
            let writer = servers.connect_direct(&runtime);
            let connections = servers.connect(count, &runtime);
            runtime.block_on(async {
                let prefix = format!("fanout/{}/{round}/", layouts.len());
                let share = |nth| watchers / count + usize::from(nth < watchers % count);
                let opening = connections
                    .iter()
                    .enumerate()
                    .map(|(nth, connection)| connection.watch(&prefix, share(nth)));
                let events =
                    stream::iter(opening).buffer_unordered(OPEN_CONCURRENCY).concat().await;
                turn(&writer, &prefix, events, puts as u64, total).await;
            });
        });
        let mut layout = json!({ "watchers": watchers, "connections": count });
        for (system, total) in &totals {
            let system = system.name();
            let rate = total.rate();
            let Total { verified, missing, time, writing } = total;
            println!(
                "{name}, {system}: {rate:.0} events/s, {verified} verified, {missing} missing, puts took {writing:.1?} of {time:.1?}"
            );
            layout[system] =
                json!({ "events_per_second": rate, "verified": verified, "missing": missing });
        }
        if let Some(ratio) = ratio(&totals, Total::rate) {
            println!("{name}, distkv / etcd: {ratio:.2} (higher is better)");
        }
        layouts.push(layout);
    }
    layouts.into()
}

/// Makes `puts` puts per writer, and waits for their events.
async fn turn(
    writer: &Connection,
    prefix: &str,
    events: Vec<Events>,
    puts: u64,
    total: &mut Total,
) {
    let expected =
        events.iter().map(|events| events.watchers() as u64).sum::<u64>() * puts * WRITERS as u64;
    let receivers: Vec<_> =
        events.into_iter().map(|events| tokio::spawn(receive(events, puts))).collect();
    let started = Instant::now();
    let write = async |nth: usize| {
        let key = Bytes::from([prefix.as_bytes(), &[nth as u8]].concat());
        for sequence in 0..puts {
            writer.put(key.clone(), value(sequence)).await;
        }
    };
    join_all((0..WRITERS).map(write)).await;
    total.writing += started.elapsed();
    // The watchers stay open until all have finished, so that closing them is not measured.
    let received: Vec<_> = join_all(receivers).await.into_iter().map(Result::unwrap).collect();
    total.time += started.elapsed();
    let verified: u64 = received.iter().map(|(tally, _)| tally.verified).sum();
    total.verified += verified;
    total.missing += expected - verified;
    if let Some(error) = received.iter().find_map(|(tally, _)| tally.error.as_ref()) {
        println!("a watcher failed: {error}");
    }
}

async fn receive(mut events: Events, puts: u64) -> (Tally, Events) {
    let mut tally = Tally::new(events.watchers());
    let expected = (events.watchers() * WRITERS) as u64 * puts;
    let all = async {
        while tally.verified < expected && tally.error.is_none() {
            events.receive(|watcher, key, value| tally.count(watcher, key, value)).await?;
        }
        Ok(())
    };
    let outcome =
        tokio::time::timeout(TIMEOUT, all).await.unwrap_or_else(|_| Err("timed out".to_owned()));
    tally.error = tally.error.or(outcome.err());
    (tally, events)
}

/// Verifies the events of some watchers.
struct Tally {
    /// The next sequence number, by watcher and writer.
    next: Vec<[u64; WRITERS]>,
    verified: u64,
    error: Option<String>,
}

impl Tally {
    fn new(watchers: usize) -> Tally {
        Tally { next: vec![[0; WRITERS]; watchers], verified: 0, error: None }
    }

    fn count(&mut self, watcher: usize, key: &[u8], value: &[u8]) {
        let next = &mut self.next[watcher][usize::from(key[key.len() - 1])];
        if sequence(value) == Some(*next) {
            *next += 1;
            self.verified += 1;
        } else {
            self.error.get_or_insert_with(|| {
                format!("got event {:?} instead of {next}", sequence(value))
            });
        }
    }
}

fn open_file_limit() -> Option<usize> {
    let limits = std::fs::read_to_string("/proc/self/limits").ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_complete_event_of_a_key_counts() {
        let mut tally = Tally::new(2);
        for (watcher, writer, sequence) in [(0, 0, 0), (1, 0, 0), (0, 1, 0), (0, 0, 1)] {
            tally.count(watcher, &[writer], &value(sequence));
        }
        assert_eq!((tally.verified, &tally.error), (4, &None));
        for wrong in [value(1), value(3), value(2).slice(..9)] {
            tally.count(0, &[0], &wrong);
            assert_eq!((tally.verified, tally.error.take().is_some()), (4, true));
        }
    }
}
