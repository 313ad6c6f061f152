//! Checks that an `auto` cluster splits when its leader is saturated while other nodes and cores are idle.
//!
//! The leader shares one core with a busy thread of a higher priority, which simulates its host program.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::collections::VecDeque;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use bench::Verdict;
use cluster::{Cluster, TestEnv, retrying_client};
use kvcore::api::{Bytes, CallOptions};

const KEYS: usize = 1000;
const IN_FLIGHT: usize = 2048;
const TURN: Duration = Duration::from_secs(10);
const TURNS: u32 = 7;

fn run(script: &str) {
    assert!(Command::new("sh").args(["-c", script]).output().unwrap().status.success(), "{script}");
}

fn main() -> ExitCode {
    let env = TestEnv::new();
    let mut verdict = Verdict::default();
    let cluster = Cluster::of(&env, 3, &["--partitions=auto"]);
    cluster.wait_balanced(Duration::from_secs(60));
    let client = retrying_client(&cluster.endpoints());
    let options = CallOptions::default;
    let keys = Vec::from_iter((0..KEYS).map(|nth| Bytes::from(format!("app/{nth}"))));
    let pairs = keys.iter().map(|key| (key.clone(), vec![7; 256].into()));
    client.put_many(pairs.collect(), options()).wait().unwrap();

    let leader = cluster.nodes.first().unwrap().pid();
    run(&format!("taskset -a -p -c 0 {leader} && renice 10 -p $(ls /proc/{leader}/task)"));
    std::thread::spawn(|| {
        let thread = std::fs::read_link("/proc/thread-self").unwrap();
        run(&format!("taskset -p -c 0 {}", thread.file_name().unwrap().display()));
        loop {
            std::hint::spin_loop();
        }
    });

    let mut calls = VecDeque::new();
    for turn in 1..=TURNS {
        let started = Instant::now();
        let mut count = 0;
        for key in keys.iter().cycle().take_while(|_| started.elapsed() < TURN) {
            calls.push_back(client.get(key.clone(), options()));
            if calls.len() >= IN_FLIGHT {
                calls.pop_front().unwrap().wait().unwrap().unwrap();
                count += 1;
            }
        }
        let partitions = cluster.scaling().partitions.len();
        println!("{:?}: {} gets/s, partitions: {partitions}", turn * TURN, count / TURN.as_secs());
    }
    verdict.require("the partition was split", cluster.scaling().partitions.len() >= 2);
    verdict.code()
}
