//! Measures backup and restore with the `distkv` program, at several sizes.
//!
//! Three nodes are loaded and then backed up under a light write load. Restoring into a data directory is compared with
//! loading the same data into one node, and restoring into three running nodes with loading them.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::indexing_slicing)]

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use bench::{LoadMode, Verdict, WriteStats, Writers, cpu_time, memory};
use clap::Parser;
use cluster::{Cluster, TestEnv, TestNode, binary, retrying_client};
use kvcore::api::CallOptions;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 1024;
/// How often memory is sampled.
const SAMPLE: Duration = Duration::from_millis(10);
/// The longest wait for the compactions that follow a load.
const SETTLE: Duration = Duration::from_secs(60);
/// A number of partitions turns automatic splits off, which a large load would cause during the measurements.
const FLAGS: [&str; 1] = ["--partitions=8"];

/// The targets for memory use, for the longest write, and for the speed of a restore relative to a load.
const MEMORY_MIB: f64 = 128.0;
const PAUSE_MS: f64 = 200.0;
const SPEEDUP: f64 = 3.0;
/// Growth counts as linear if the time per byte is at most this multiple of that at the smallest size.
const LINEAR: f64 = 1.5;

/// Checks the targets of backup and restore.
#[derive(Parser)]
struct CommandLine {
    /// Sizes of the data, in MiB or GiB
    #[arg(default_values = ["500MiB", "5GiB"], value_parser = parse_mib)]
    sizes: Vec<u64>,
    /// Writes per second during the backup
    #[arg(long, default_value_t = 200)]
    rate: u32,
}

/// A command that has succeeded.
struct Finished {
    seconds: f64,
    peak_mib: f64,
    summary: serde_json::Value,
}

fn main() -> ExitCode {
    let mut args = CommandLine::parse();
    args.sizes.sort_unstable();
    let mut verdict = Verdict::default();
    let mut smallest = None;
    for mib in args.sizes {
        let per_mib = measure(mib, args.rate, &mut verdict).map(|seconds| seconds / mib as f64);
        let Some((first, first_per_mib)) = smallest else {
            smallest = Some((mib, per_mib));
            continue;
        };
        for (nth, name) in ["backup", "restore"].into_iter().enumerate() {
            let label = format!("{name} time per byte at {mib} MiB, relative to {first} MiB");
            verdict.at_most(&label, per_mib[nth] / first_per_mib[nth], LINEAR);
        }
    }
    verdict.code()
}

fn parse_mib(text: &str) -> Result<u64, String> {
    let scaled =
        |unit, scale: u64| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(scale);
    let mib = scaled("MiB", 1).or_else(|| scaled("GiB", 1024));
    mib.filter(|mib| *mib > 0).ok_or_else(|| "expected a size such as 500MiB or 5GiB".into())
}

/// Measures one size. Returns the seconds of the backup and of the restore into a data directory.
fn measure(mib: u64, rate: u32, verdict: &mut Verdict) -> [f64; 2] {
    let keys = mib * MIB / VALUE_BYTES as u64;
    println!("\n{mib} MiB in {keys} keys");
    let env = TestEnv::new();
    let input = env.path().join("input.tsv");
    let file = env.path().join("backup");
    let last_value = write_input(&input, keys);
    let load = |cluster: &Cluster| {
        let endpoints = cluster.endpoints();
        let loaded = run(&["load", text(&input), "--format=tsv", "--endpoints", &endpoints], || ());
        assert_eq!(loaded.summary["loaded"], keys);
        loaded
    };

    let single = Cluster::of(&env, 1, &FLAGS);
    sync();
    let load_one = load(&single);
    remove(single);
    let source = Cluster::of(&env, 3, &FLAGS);
    let load_three = load(&source);
    fs::remove_file(&input).unwrap();
    let backup = back_up(&source, &file, rate, verdict);
    assert!(backup.summary["keys"].as_u64().unwrap() >= keys, "{}", backup.summary);
    remove(source);

    let check_restored = |restore: &Finished, cluster: Cluster| {
        assert_eq!(restore.summary, backup.summary);
        let client = retrying_client(&cluster.endpoints());
        let found = client.get(key(keys - 1).into(), CallOptions::default()).wait().unwrap();
        assert_eq!(found.unwrap().value, last_value);
        remove(cluster);
    };
    let spec = env.node("restored");
    let offline = run(&["restore", text(&file), "--data-dir", text(&spec.data_dir)], || ());
    check_restored(&offline, Cluster::bootstrap(vec![spec], &[]));
    let target = Cluster::of(&env, 3, &FLAGS);
    let online =
        run(&["restore", text(&file), "--online", "--endpoints", &target.endpoints()], || ());
    check_restored(&online, target);

    for (name, command) in [
        ("backup", &backup),
        ("restore --data-dir", &offline),
        ("load, one node", &load_one),
        ("restore --online", &online),
        ("load, three nodes", &load_three),
    ] {
        let Finished { seconds, peak_mib, .. } = command;
        let speed = mib as f64 / seconds;
        println!("  {name:<19} {seconds:>7.1} s {speed:>6.0} MiB/s  peak RSS {peak_mib:>4.0} MiB");
    }
    let ratio = load_three.seconds / online.seconds;
    println!("  speed of restore --online, relative to load into three nodes: {ratio:.2}");
    verdict.at_most("peak RSS of restore --data-dir, MiB", offline.peak_mib, MEMORY_MIB);
    let ratio = load_one.seconds / offline.seconds;
    verdict.at_least("speed of restore --data-dir, relative to load into one node", ratio, SPEEDUP);
    [backup.seconds, offline.seconds]
}

/// Takes a backup under a write load, and checks its effect on the writes and the nodes.
fn back_up(cluster: &Cluster, file: &Path, rate: u32, verdict: &mut Verdict) -> Finished {
    let endpoints = cluster.endpoints();
    let mode = LoadMode::Rate(rate);
    let pids: Vec<u32> = cluster.nodes.iter().map(TestNode::pid).collect();
    let client = retrying_client(&endpoints);
    let writers = Writers { prefix: "steady/".into(), keys: 1000, value_bytes: VALUE_BYTES, mode };
    settle(&pids);
    sync();
    // Opens the connections and wakes quiescent partitions.
    writers.write(&client, rate.into()).expect_success();

    let before: Vec<u64> = pids.iter().map(|pid| memory(*pid)).collect();
    let mut peaks = before.clone();
    let load = writers.start(&client);
    let backup = run(&["backup", text(file), "--rate=0", "--endpoints", &endpoints], || {
        peaks.iter_mut().zip(&pids).for_each(|(peak, pid)| *peak = memory(*pid).max(*peak));
    });
    let during = load.stop();
    let load = writers.start(&client);
    thread::sleep(during.elapsed);
    let without = load.stop();

    let longest_ms = |written: &WriteStats| written.latencies.quantile_ms(1.0);
    println!("  the backup has {} MiB", fs::metadata(file).unwrap().len() / MIB);
    for (when, written) in [("during the backup", &during), ("without a backup", &without)] {
        let WriteStats { acknowledged, failed, .. } = written;
        let longest = longest_ms(written);
        println!("  {when:<19} {acknowledged} writes, {failed} failed, longest {longest:.1} ms");
    }
    assert!(during.acknowledged + during.failed > 0, "nothing was written during the backup");
    verdict.at_most("longest write during the backup, ms", longest_ms(&during), PAUSE_MS);
    verdict.require_at_most("failed writes during the backup", during.failed as f64, 0.0);
    for (spec, (peak, before)) in cluster.nodes.iter().zip(peaks.iter().zip(before)) {
        let label = format!("extra RSS of {} during the backup, MiB", spec.label);
        verdict.at_most(&label, (peak - before) as f64 / MIB as f64, MEMORY_MIB);
    }
    verdict.at_most("peak RSS of backup, MiB", backup.peak_mib, MEMORY_MIB);
    backup
}

/// Keeps the writes and deletions of the set-up out of the next measurement.
fn sync() {
    assert!(Command::new("sync").status().unwrap().success());
}

/// Waits until the nodes together use less than a tenth of a core, or for [`SETTLE`].
fn settle(pids: &[u32]) {
    let used = || pids.iter().map(|pid| cpu_time(*pid)).sum::<Duration>();
    let started = Instant::now();
    let period = Duration::from_secs(1);
    while started.elapsed() < SETTLE {
        let before = used();
        thread::sleep(period);
        if used().saturating_sub(before) < period / 10 {
            return;
        }
    }
    println!("  the nodes are still busy {SETTLE:?} after the load");
}

/// Runs a `distkv` command, and calls `sample` regularly meanwhile. The helpers of `cluster` allow only a minute.
fn run(arguments: &[&str], mut sample: impl FnMut()) -> Finished {
    let mut command = Command::new(binary());
    let started = Instant::now();
    command.args(arguments).arg("--json").env_remove("DISTKV_ENDPOINTS");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let mut peak = None;
    while child.try_wait().unwrap().is_none() {
        peak = peak.max(peak_kib(child.id()));
        sample();
        thread::sleep(SAMPLE);
    }
    let seconds = started.elapsed().as_secs_f64();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", output.status);
    let summary = serde_json::from_slice(&output.stdout).unwrap();
    Finished { seconds, peak_mib: peak.unwrap() as f64 / 1024.0, summary }
}

/// The peak RSS of a process; `None` once it is exiting.
fn peak_kib(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let field = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    field.split_whitespace().next()?.parse().ok()
}

/// Writes the input of `load`, and returns its last value. A value is random text, twice, which LZ4 compresses about 2:1.
fn write_input(path: &Path, keys: u64) -> Vec<u8> {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut file = BufWriter::with_capacity(MIB as usize, File::create(path).unwrap());
    let mut random = SmallRng::seed_from_u64(1);
    let mut half = [0; VALUE_BYTES / 2];
    for nth in 0..keys {
        random.fill_bytes(&mut half);
        half = half.map(|byte| ALPHABET[usize::from(byte) % ALPHABET.len()]);
        file.write_all(&[key(nth).as_bytes(), b"\t", &half, &half, b"\n"].concat()).unwrap();
    }
    // Otherwise its writeback would slow down the first load.
    file.into_inner().unwrap().sync_all().unwrap();
    half.repeat(2)
}

fn key(nth: u64) -> String {
    format!("data/{nth:012}")
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Kills the nodes and deletes their directories.
fn remove(mut cluster: Cluster) {
    cluster.kill_all();
    cluster.nodes.iter().for_each(|spec| fs::remove_dir_all(&spec.data_dir).unwrap());
    sync();
}
