//! Compares the put and get rates of three clusters. They take short turns under the same load, so that drift of the
//! machine affects all alike.

use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

use clap::Args;
use cluster::{TestEnv, TestNode, eventually};
use kvcore::api::{Bytes, CallOptions, Client, Op, Settings};

const KEYS: usize = 10_000;
const IN_FLIGHT: usize = 256;
const TURN: Duration = Duration::from_millis(250);

/// The length of a comparison.
#[derive(Args)]
pub struct Turns {
    /// Number of runs, each with new clusters
    #[arg(long, default_value_t = 12)]
    starts: usize,
    /// Turns of 0.25 s per start, cluster and workload
    #[arg(long, default_value_t = 6)]
    turns: usize,
}

/// Calls per second of each cluster. Turns of one start are correlated, so each start gives one sample.
#[derive(Default)]
pub struct Samples(Vec<[f64; 3]>);

impl Samples {
    /// The mean rate of each cluster.
    pub fn means(&self) -> [f64; 3] {
        [0, 1, 2].map(|nth| self.0.iter().map(|row| row[nth]).sum::<f64>() / self.0.len() as f64)
    }

    /// The standard error of the difference between two clusters.
    pub fn error(&self, a: usize, b: usize) -> f64 {
        let mean = self.means()[a] - self.means()[b];
        let squares = self.0.iter().map(|row| (row[a] - row[b] - mean).powi(2));
        squares.sum::<f64>().sqrt() / self.0.len() as f64
    }
}

impl Turns {
    /// Measures each workload on the clusters that `start` returns.
    pub fn measure(
        &self,
        start: impl Fn(&TestEnv) -> [(Client, Vec<TestNode>); 3],
    ) -> [(&'static str, Samples); 2] {
        let mut workloads = ["puts", "gets"].map(|name| (name, Samples::default()));
        for _ in 0..self.starts {
            let env = TestEnv::new();
            let clusters = start(&env);
            for (name, samples) in &mut workloads {
                let mut row = [0.0; 3];
                // The first two turns warm up.
                for turn in 0..self.turns + 2 {
                    let weight = if turn < 2 { 0.0 } else { 1.0 / self.turns as f64 };
                    for nth in (0..3).map(|step| (turn + step * (1 + turn % 2)) % 3) {
                        let client = &clusters[nth].0;
                        let options = CallOptions::default;
                        let rate = match *name {
                            "puts" => {
                                rate(turn, |key| client.put(key, vec![7; 256].into(), options()))
                            }
                            _ => rate(turn, |key| client.get(key, options())),
                        };
                        row[nth] += weight * rate;
                    }
                }
                samples.0.push(row);
            }
        }
        workloads
    }
}

/// Calls per second in one turn.
fn rate<T: Send + 'static>(turn: usize, call: impl Fn(Bytes) -> Op<T>) -> f64 {
    let started = Instant::now();
    let mut calls = VecDeque::new();
    let mut count = 0;
    while started.elapsed() < TURN {
        calls.push_back(call(format!("app/{:08}", (turn * KEYS / 4 + count) % KEYS).into()));
        count += 1;
        if calls.len() >= IN_FLIGHT {
            calls.pop_front().unwrap().wait().unwrap();
        }
    }
    for call in calls {
        call.wait().unwrap();
    }
    count as f64 / started.elapsed().as_secs_f64()
}

/// Starts three nodes with eight partitions, and waits until their leaders are spread evenly.
pub fn start(
    env: &TestEnv,
    name: &str,
    program: &Path,
    flags: &[&str],
    settings: &Settings,
) -> (Client, Vec<TestNode>) {
    let mut nodes = Vec::<TestNode>::new();
    for nth in 0..3 {
        let join = nodes.first().map(|first| format!("--join={}", first.address));
        let mut node = env
            .node(&format!("{name}-{nth}"))
            .with(&[flags, &["--partitions=8"], join.as_deref().as_slice()].concat());
        node.program = program.into();
        node.start();
        nodes.push(node);
    }
    let client = settings.connect(&nodes[0].address).wait().unwrap();
    eventually(Duration::from_secs(60), "balanced leaders", || {
        let ring = client.ring().wait().unwrap();
        ring.nodes.iter().all(|node| (2..=3).contains(&node.leaders)).then_some(()).ok_or("uneven")
    });
    (client, nodes)
}
