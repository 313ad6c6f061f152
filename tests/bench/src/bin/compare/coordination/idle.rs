//! The memory and CPU time that idle watches add to the servers and their client.

use std::thread;
use std::time::{Duration, Instant};

use bench::{memory, processor};
use bytes::Bytes;
use cluster::{Seat, Stage, patient};
use futures::{StreamExt, TryStreamExt, stream};
use kvcore::api::{CallOptions, Watch, WatchOptions};
use serde_json::{Value, json};

use super::connection::start_distkv;
use super::{Benchmark, TIMEOUT};

/// Watches that are opened at the same time.
const OPENING: usize = 256;

/// Watches that are checked to be still active at the end.
const CHECKED: usize = 100;

/// The usage of some processes together.
#[derive(Clone, Copy)]
struct Usage {
    mib: f64,
    /// Percent of one core.
    cpu: f64,
}

pub fn run(benchmark: &Benchmark<'_>) -> Value {
    let (count, span) =
        (benchmark.sizes.idle_watches, Duration::from_secs_f64(benchmark.sizes.idle_seconds));
    let stage = Stage::new();
    let cluster = start_distkv(&stage);
    let client = patient(&cluster.endpoints());
    let servers: Vec<_> = cluster.seats.iter().map(Seat::pid).collect();
    let prefix = |nth: usize| Bytes::from(format!("idle/{nth:06}/"));

    let before = measure(&servers, span);
    let begun = Instant::now();
    let opening = stream::iter(0..count).map(|nth| client.watch(WatchOptions::prefix(prefix(nth))));
    let watches: Vec<Watch> = benchmark
        .runtime
        .block_on(opening.buffered(OPENING).try_collect())
        .expect("the watches open");
    let opened = begun.elapsed().as_secs_f64();
    let after = measure(&servers, span);

    for (nth, watch) in watches.iter().enumerate().step_by(count.div_ceil(CHECKED).max(1)) {
        client
            .put(prefix(nth), "1".into(), CallOptions::default())
            .wait()
            .expect("the put succeeds");
        let event = watch.recv_timeout(TIMEOUT).expect("the watch is active");
        assert_eq!(event.map(|event| event.key), Some(prefix(nth)));
    }
    client.close();

    let [servers, own] = [0, 1].map(|nth| Usage {
        mib: after[nth].mib - before[nth].mib,
        cpu: after[nth].cpu - before[nth].cpu,
    });
    let (mib, cpu, total) =
        (servers.mib + own.mib, servers.cpu + own.cpu, after[0].cpu + after[1].cpu);
    println!("{count} idle watches: opened in {opened:.1} s");
    println!(
        "{count} idle watches: {mib:.1} MiB more resident memory (servers {:.1}, client {:.1})",
        servers.mib, own.mib
    );
    println!(
        "{count} idle watches: {cpu:.2} % of a core more (servers {:.2}, client {:.2}), {total:.2} % in all",
        servers.cpu, own.cpu
    );
    json!({ "watches": count, "open_seconds": opened, "added_mib": mib, "added_cpu_percent": cpu, "cpu_percent": total })
}

/// The usage of the servers and of this process over `span`, after a pause for earlier work to finish.
fn measure(servers: &[u32], span: Duration) -> [Usage; 2] {
    thread::sleep(span / 4);
    let groups = [servers, &[std::process::id()]];
    let spent = |pids: &[u32]| pids.iter().map(|pid| processor(*pid)).sum::<Duration>();
    let before = groups.map(spent);
    thread::sleep(span);
    [0, 1].map(|nth| Usage {
        cpu: 100.0 * spent(groups[nth]).saturating_sub(before[nth]).div_duration_f64(span),
        mib: groups[nth].iter().map(|pid| memory(*pid)).sum::<u64>() as f64 / f64::from(1 << 20),
    })
}
