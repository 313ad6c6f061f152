//! Measures what TLS with access control, and request metrics, cost in throughput.
//!
//! Three clusters of three nodes take turns under the same load, so that drift of the machine affects all alike.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::collections::VecDeque;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bench::Verdict;
use clap::Parser;
use cluster::{Seat, Stage, distkv, eventually};
use kvcore::api::{Bytes, CallOptions, Client, Op, Settings};

const KEYS: usize = 10_000;
const IN_FLIGHT: usize = 256;
const TURN: Duration = Duration::from_millis(250);

/// Compares plaintext, TLS with a restricted user's token, and plaintext without request metrics.
#[derive(Parser)]
struct CommandLine {
    /// Times that the clusters are started afresh
    #[arg(long, default_value_t = 12)]
    starts: usize,
    /// Turns of 0.25 s per start, cluster and workload
    #[arg(long, default_value_t = 6)]
    turns: usize,
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..line.starts {
        let stage = Stage::new();
        let clusters = [
            plaintext(&stage, "plain", &[]),
            secure(&stage),
            plaintext(&stage, "bare", &["--disable-request-metrics"]),
        ];
        for (workload, rates) in rates.iter_mut().enumerate() {
            // Turns of one start are correlated, so each start gives one sample. The first two turns warm up.
            let mut row = [0.0; 3];
            for turn in 0..line.turns + 2 {
                let weight = if turn < 2 { 0.0 } else { 1.0 / line.turns as f64 };
                for nth in (0..3).map(|step| (turn + step * (1 + turn % 2)) % 3) {
                    let client = &clusters[nth].0;
                    row[nth] += weight
                        * match workload {
                            0 => rate(turn, |key| {
                                client.put(key, vec![7; 256].into(), CallOptions::default())
                            }),
                            _ => rate(turn, |key| client.get(key, CallOptions::default())),
                        };
                }
            }
            rates.push(row);
        }
    }
    let mut verdict = Verdict::default();
    for (name, rows) in ["puts", "gets"].into_iter().zip(rates) {
        let [plain, tls, bare] =
            [0, 1, 2].map(|nth| rows.iter().map(|row| row[nth]).sum::<f64>() / rows.len() as f64);
        let error = |a: usize, b: usize, mean: f64| {
            rows.iter().map(|row| (row[a] - row[b] - mean).powi(2)).sum::<f64>().sqrt()
                / rows.len() as f64
        };
        println!(
            "{name}/s: plaintext {plain:.0}, TLS {tls:.0}, without metrics {bare:.0}; standard error of the differences {:.0} and {:.0}",
            error(1, 0, tls - plain),
            error(2, 0, bare - plain)
        );
        verdict.at_least(&format!("{name} with TLS, % of plaintext"), 100.0 * tls / plain, 85.0);
        verdict.at_most(&format!("{name} lost to metrics, %"), 100.0 * (1.0 - plain / bare), 3.0);
    }
    verdict.code()
}

/// Calls per second in one turn.
fn rate<T: Send + 'static>(turn: usize, call: impl Fn(Bytes) -> Op<T>) -> f64 {
    let (begun, mut calls, mut count) = (Instant::now(), VecDeque::new(), 0);
    while begun.elapsed() < TURN {
        calls.push_back(call(format!("app/{:08}", (turn * KEYS / 4 + count) % KEYS).into()));
        count += 1;
        if calls.len() >= IN_FLIGHT {
            calls.pop_front().unwrap().wait().unwrap();
        }
    }
    for call in calls {
        call.wait().unwrap();
    }
    count as f64 / begun.elapsed().as_secs_f64()
}

/// Starts three nodes, and waits until their leaders are spread evenly.
fn start(stage: &Stage, name: &str, flags: &[&str], settings: &Settings) -> (Client, Vec<Seat>) {
    let mut nodes = Vec::<Seat>::new();
    for nth in 0..3 {
        let join = nodes.first().map(|first| format!("--join={}", first.address));
        let mut node = stage
            .seat(&format!("{name}-{nth}"))
            .with(&[flags, join.as_deref().as_slice()].concat());
        node.start();
        nodes.push(node);
    }
    let client = settings.connect(&nodes[0].address).wait().unwrap();
    eventually(Duration::from_secs(60), "even leaders", || {
        let ring = client.ring().wait().unwrap();
        ring.nodes.iter().all(|node| (2..=3).contains(&node.leaders)).then_some(()).ok_or("uneven")
    });
    (client, nodes)
}

fn plaintext(stage: &Stage, name: &str, flags: &[&str]) -> (Client, Vec<Seat>) {
    start(stage, name, flags, &Settings::default())
}

fn secure(stage: &Stage) -> (Client, Vec<Seat>) {
    let [ca, node, root] =
        ["ca", "node", "root"].map(|name| stage.path().join(name).display().to_string());
    distkv(&["certs", "ca", &ca]).ok();
    distkv(&["certs", "node", "127.0.0.1", "--ca", &ca, "--out", &node]).ok();
    distkv(&["certs", "client", "root", "--ca", &ca, "--out", &root]).ok();
    let mut settings = Settings::default();
    settings.set("tls_dir", root.as_str()).unwrap();
    let (admin, nodes) = start(stage, "tls", &["--tls-dir", &node], &settings);
    for command in ["role add app", "role grant app readwrite app/", "user add app --role app"] {
        let words: Vec<_> = command
            .split(' ')
            .chain(["--tls-dir", &root, "--endpoints", &nodes[0].address])
            .collect();
        distkv(&words).ok();
    }
    settings
        .set("token", admin.create_token("app", CallOptions::default()).wait().unwrap())
        .unwrap();
    (settings.connect(&nodes[0].address).wait().unwrap(), nodes)
}
