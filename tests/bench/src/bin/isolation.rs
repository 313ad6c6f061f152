//! Measures a light user beside each kind of misbehaving caller, on a new cluster of three nodes each time.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bench::turns::start;
use bench::{Latencies, Verdict};
use clap::{Parser, ValueEnum};
use cluster::{Authority, TestEnv, TestNode, binary, distkv, peak_memory};
use futures::future::join_all;
use kvcore::api::{Bytes, CallOptions, Change, Client, Settings, WatchOptions};
use kvcore_rpc::message::coordination_client::CoordinationClient;
use kvcore_rpc::message::kv_client::KvClient;
use kvcore_rpc::message::watch_request::Target;
use kvcore_rpc::message::{GetManyRequest, GetRequest, WatchRequest};
use tokio::runtime::Runtime;
use tokio::time::sleep;
use tonic::transport::Channel;

const MEMORY_LIMIT: &str = "--memory-limit=128MiB";
/// The documented bound for that limit, with 64 MiB of replicated tables.
const BOUND_MIB: f64 = 576.0;
const BASELINE: Duration = Duration::from_secs(6);
const CONTENDED: Duration = Duration::from_secs(18);

type Outcome = Result<(), Box<dyn std::error::Error>>;

/// Runs the named callers, or all.
#[derive(Parser)]
struct CommandLine {
    callers: Vec<Caller>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Caller {
    /// Opens 50 gRPC watches a second that list 29 MiB, and reads none.
    UnreadWatches,
    /// Sends gRPC requests with a million keys.
    TooManyItems,
    /// Commits 10,000 deletes from each of many clients, and closes them.
    ClosedClients,
    /// Writes keys of 16 KB that differ only at the end.
    LongKeys,
    /// A read-only user that keeps watching new prefixes.
    Subscriptions,
    /// A read-only user that runs slow transactions over the light user's keys.
    Reservations,
    /// A read-only user that watches the light user's keys from 100 clients.
    Watchers,
}

struct Run {
    caller: Caller,
    address: String,
    light: Client,
    heavy: Settings,
    /// The misbehaving caller's calls, and how many of them failed.
    calls: AtomicU64,
    failed: AtomicU64,
}

fn main() -> ExitCode {
    let named = CommandLine::parse().callers;
    let mut verdict = Verdict::default();
    for &caller in if named.is_empty() { Caller::value_variants() } else { &named } {
        let env = TestEnv::new();
        let (run, nodes) = Run::start(&env, caller);
        let measure = |time| Runtime::new().unwrap().block_on(run.light_user(time));
        let (baseline, _) = measure(BASELINE);
        let (contended, failed) = std::thread::scope(|scope| {
            let heavy = async || drop(tokio::time::timeout(CONTENDED, run.misbehave()).await);
            scope.spawn(move || Runtime::new().unwrap().block_on(heavy()));
            measure(CONTENDED)
        });
        let [before, after] = [&baseline, &contended].map(|latencies| latencies.quantile_ms(0.99));
        let baseline_rate = baseline.count() / BASELINE.as_secs();
        let rate = contended.count() / CONTENDED.as_secs();
        println!("{caller:?} made {:?} calls, of which {:?} failed", run.calls, run.failed);
        println!("light user: p99 {before:.1} -> {after:.1} ms, {baseline_rate} -> {rate} calls/s");
        let peak = nodes.iter().map(|node| peak_memory(node.pid())).max().unwrap();
        verdict.require_at_most("failed calls", failed.into(), 0.0);
        verdict.require_at_most("peak memory of a node, MiB", (peak >> 20) as f64, BOUND_MIB);
        verdict.at_most("p99, relative to the baseline", after / before, 5.0);
    }
    verdict.code()
}

fn key(n: u64) -> Bytes {
    format!("app/{}", n % 32).into()
}

impl Caller {
    /// gRPC callers run without access control and are identified by connection. The others authenticate as users.
    fn uses_grpc(self) -> bool {
        matches!(self, Caller::UnreadWatches | Caller::TooManyItems)
    }
}

impl Run {
    fn start(env: &TestEnv, caller: Caller) -> (Run, Vec<TestNode>) {
        let tls = Authority::new(env.path()).node_flag();
        let root = env.path().join("root");
        let root = root.to_str().unwrap();
        let mut flags = vec![MEMORY_LIMIT];
        let mut settings = Settings::default();
        if !caller.uses_grpc() {
            settings.set("tls_dir", root).unwrap();
            flags.push(&tls);
        }
        let (admin, nodes) = start(env, "node", binary(), &flags, &settings);
        for batch in 0..30 {
            let put = |n| Change::Put {
                key: format!("data/{batch}/{n}").into(),
                value: vec![0; 1000].into(),
            };
            admin
                .commit(Vec::new(), (0..1000).map(put).collect(), CallOptions::default())
                .wait()
                .unwrap();
        }
        let user = |name: &str, permission: &str| {
            let mut settings = settings.clone();
            if !caller.uses_grpc() {
                let connection = ["--tls-dir", root, "--endpoints", &nodes[0].address];
                let run = |words: &[&str]| distkv(&[words, &connection[..]].concat()).ok();
                run(&["role", "add", name]);
                run(&["role", "grant", name, permission, "app/"]);
                run(&["user", "add", name, "--role", name]);
                let token = admin.create_token(name, CallOptions::default()).wait().unwrap();
                settings.set("token", token).unwrap();
            }
            settings
        };
        let light = user("light", "readwrite").connect(&nodes[0].address).wait().unwrap();
        let writes = matches!(caller, Caller::ClosedClients | Caller::LongKeys);
        let heavy = user("heavy", if writes { "write" } else { "read" });
        let address = nodes[0].address.clone();
        (Run { caller, address, light, heavy, calls: 0.into(), failed: 0.into() }, nodes)
    }

    fn channel(&self) -> Channel {
        let endpoint = Channel::from_shared(format!("http://{}", self.address)).unwrap();
        endpoint
            .initial_connection_window_size(1 << 30)
            .initial_stream_window_size(1 << 20)
            .connect_lazy()
    }

    /// Makes one call at a time, 2 ms apart: puts, gets, and a new watch in every tenth. Also returns how many failed.
    async fn light_user(&self, time: Duration) -> (Latencies, u32) {
        let grpc = KvClient::new(self.channel());
        let call = async |n: u64| -> Outcome {
            match n % 10 {
                0 => drop(self.light.watch(WatchOptions::key(format!("app/{time:?}/{n}"))).await?),
                1..=5 => drop(self.light.put(key(n), "v".into(), CallOptions::default()).await?),
                _ if self.caller.uses_grpc() => drop(
                    grpc.clone().get(GetRequest { key: key(n), ..GetRequest::default() }).await?,
                ),
                _ => drop(self.light.get(key(n), CallOptions::default()).await?),
            }
            Ok(())
        };
        let mut latencies = Latencies::default();
        let mut failed = 0;
        let end = Instant::now() + time;
        while Instant::now() < end {
            let started = Instant::now();
            if let Err(error) = call(latencies.count()).await {
                println!("{error}");
                failed += 1;
            }
            latencies.record(started.elapsed());
            sleep(Duration::from_millis(2)).await;
        }
        (latencies, failed)
    }

    /// Repeats a call forever at the given concurrency.
    async fn repeat(&self, concurrency: usize, call: impl AsyncFn(u64) -> Outcome) {
        join_all((0..concurrency).map(async |_| {
            loop {
                let outcome = call(self.calls.fetch_add(1, Ordering::Relaxed)).await;
                self.failed.fetch_add(outcome.is_err().into(), Ordering::Relaxed);
            }
        }))
        .await;
    }

    async fn misbehave(&self) {
        let connect = || self.heavy.connect(&self.address);
        let client = connect().await.unwrap();
        let channel = self.channel();
        let open = parking_lot::Mutex::new(Vec::new());
        let concurrency = match self.caller {
            Caller::UnreadWatches | Caller::TooManyItems | Caller::ClosedClients => 1,
            Caller::LongKeys | Caller::Subscriptions | Caller::Reservations => 4,
            Caller::Watchers => 100,
        };
        let call = async |n: u64| -> Outcome {
            match self.caller {
                Caller::UnreadWatches => {
                    sleep(Duration::from_millis(20)).await;
                    let target = Some(Target::Prefix("data/".into()));
                    let request = WatchRequest { target, initial: true, ..Default::default() };
                    let stream = CoordinationClient::new(channel.clone()).watch(request).await?;
                    open.lock().push(stream);
                }
                Caller::TooManyItems => {
                    let request = GetManyRequest {
                        keys: vec![Bytes::new(); 1_000_000],
                        ..Default::default()
                    };
                    KvClient::new(channel.clone()).get_many(request).await?;
                }
                Caller::ClosedClients => {
                    let deletes = vec![Change::Delete { key: "app/x".into() }; 10_000];
                    connect().await?.commit(Vec::new(), deletes, CallOptions::default()).await?;
                }
                Caller::LongKeys => {
                    client
                        .put(format!("app/{n:016000}").into(), Bytes::new(), CallOptions::default())
                        .await?;
                }
                Caller::Subscriptions => {
                    client.watch(WatchOptions::prefix(format!("app/{n:04000}"))).await?;
                }
                Caller::Reservations => {
                    let mut next = Some(client.begin_transaction(CallOptions::default())?);
                    while let Some(transaction) = next {
                        transaction.get_many((0..32).map(key).collect()).await?;
                        sleep(Duration::from_millis(200)).await;
                        next = transaction.finish(true).await?;
                    }
                }
                Caller::Watchers => {
                    let client = connect().await?;
                    let watch = client.watch(WatchOptions::prefix("app/")).await?;
                    loop {
                        watch.ready().await?;
                        while watch.try_next()?.is_some() {}
                    }
                }
            }
            Ok(())
        };
        self.repeat(concurrency, call).await;
    }
}
