//! Describes the benchmark machine.

use std::fs::read_to_string;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

use bench::Latencies;
use serde::Serialize;

/// Hardware and OS details, without the host name.
#[derive(Serialize)]
pub struct Machine {
    processor: String,
    processors: usize,
    memory_gib: u64,
    kernel: String,
    /// The type of the data directory's file system.
    file_system: String,
    /// The p50 and p99 latency of syncing a 4 KiB append, in microseconds.
    sync_us: [u64; 2],
}

impl Machine {
    /// Describes this machine, with `dir` as the data directory.
    pub fn detect(dir: &Path) -> Machine {
        let field = |file, name: &str| {
            let text = read_to_string(file).unwrap_or_default();
            let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
            line.trim_matches([':', ' ', '\t']).to_owned()
        };
        let release = field("/proc/sys/kernel/osrelease", "");
        let memory = field("/proc/meminfo", "MemTotal:").trim_end_matches(" kB").parse::<u64>();
        Machine {
            processor: field("/proc/cpuinfo", "model name"),
            processors: std::thread::available_parallelism().map_or(0, usize::from),
            memory_gib: memory.unwrap_or_default().div_ceil(1 << 20),
            // Drops the vendor suffix.
            kernel: release.split('-').next().unwrap_or_default().to_owned(),
            file_system: file_system(dir),
            sync_us: sync(dir),
        }
    }
}

/// The type of the file system that a directory is on.
fn file_system(dir: &Path) -> String {
    let dir = dir.canonicalize().unwrap_or_default();
    let mounts = read_to_string("/proc/mounts").unwrap_or_default();
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?, fields.next()?))
    });
    let ours = mounts.filter(|(point, _)| dir.starts_with(point));
    ours.max_by_key(|(point, _)| point.len()).map_or("", |(_, kind)| kind).to_owned()
}

fn sync(dir: &Path) -> [u64; 2] {
    let mut file = tempfile::tempfile_in(dir).expect("create a file");
    let mut latencies = Latencies::default();
    for _ in 0..500 {
        file.write_all(&[7; 4096]).expect("write the file");
        let started = Instant::now();
        file.sync_data().expect("sync the file");
        latencies.record(started.elapsed());
    }
    [0.5, 0.99].map(|fraction| latencies.quantile(fraction).as_micros() as u64)
}
