//! The memory and CPU time that idle watches add to the servers and their client.

use std::thread;
use std::time::{Duration, Instant};

use bench::{cpu_time, memory};
use bytes::Bytes;
use cluster::{TestEnv, TestNode, retrying_client};
use futures::{StreamExt, TryStreamExt, stream};
use kvcore::api::{CallOptions, Watch, WatchOptions};
use serde_json::{Value, json};

use super::connection::start_distkv;
use super::{Benchmark, TIMEOUT};

/// Watches that are opened at the same time.
const OPEN_CONCURRENCY: usize = 256;

/// Watches that are checked to be still active at the end.
const CHECKED: usize = 100;

/// The combined resource usage of several processes.
#[derive(Clone, Copy)]
struct Usage {
    mib: f64,
    /// Percent of one core.
    cpu: f64,
}

pub fn run(benchmark: &Benchmark<'_>) -> Value {
    let count = benchmark.sizes.idle_watches;
    let duration = Duration::from_secs_f64(benchmark.sizes.idle_seconds);
    let env = TestEnv::new();
    let cluster = start_distkv(&env);
    let client = retrying_client(&cluster.endpoints());
    let servers: Vec<_> = cluster.nodes.iter().map(TestNode::pid).collect();
    let prefix = |nth: usize| Bytes::from(format!("idle/{nth:06}/"));

    let before = measure(&servers, duration);
    let started = Instant::now();
    let opening = stream::iter(0..count).map(|nth| client.watch(WatchOptions::prefix(prefix(nth))));
    let watches: Vec<Watch> = benchmark
        .runtime
        .block_on(opening.buffered(OPEN_CONCURRENCY).try_collect())
        .expect("the watches open");
    let opened = started.elapsed().as_secs_f64();
    let after = measure(&servers, duration);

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
    let mib = servers.mib + own.mib;
    let cpu = servers.cpu + own.cpu;
    let total = after[0].cpu + after[1].cpu;
    println!("{count} idle watches: opened in {opened:.1} s");
    println!(
        "{count} idle watches: {mib:.1} MiB more resident memory (servers {:.1}, client {:.1})",
        servers.mib, own.mib
    );
    println!(
        "{count} idle watches: {cpu:.2} % of a core more (servers {:.2}, client {:.2}), {total:.2} % in total",
        servers.cpu, own.cpu
    );
    json!({ "watches": count, "open_seconds": opened, "added_mib": mib, "added_cpu_percent": cpu, "cpu_percent": total })
}

/// The usage of the servers and of this process over `duration`, after a pause for earlier work to finish.
fn measure(servers: &[u32], duration: Duration) -> [Usage; 2] {
    thread::sleep(duration / 4);
    let groups = [servers, &[std::process::id()]];
    let spent = |pids: &[u32]| pids.iter().map(|pid| cpu_time(*pid)).sum::<Duration>();
    let before = groups.map(spent);
    thread::sleep(duration);
    [0, 1].map(|nth| Usage {
        cpu: 100.0 * spent(groups[nth]).saturating_sub(before[nth]).div_duration_f64(duration),
        mib: groups[nth].iter().map(|pid| memory(*pid)).sum::<u64>() as f64 / f64::from(1 << 20),
    })
}
