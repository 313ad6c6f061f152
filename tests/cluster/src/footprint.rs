//! Measures the resource usage of a process and the size of a directory.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

/// Disk usage of a directory in bytes. Files deleted during the walk are ignored.
pub fn disk(dir: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => disk(&entry.path()),
            Ok(metadata) => metadata.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}

/// The resident memory of a process, in bytes.
///
/// # Panics
/// If there is no such process.
pub fn memory(pid: u32) -> u64 {
    field(pid, "VmRSS:")
}

/// The peak resident memory of a process, in bytes.
///
/// # Panics
/// If there is no such process.
pub fn peak_memory(pid: u32) -> u64 {
    field(pid, "VmHWM:")
}

/// The thread count of a process.
///
/// # Panics
/// If there is no such process.
pub fn threads(pid: u32) -> u64 {
    std::fs::read_dir(format!("/proc/{pid}/task")).expect("a process").count() as u64
}

/// The number of open file descriptors of a process.
///
/// # Panics
/// If there is no such process.
pub fn descriptors(pid: u32) -> u64 {
    std::fs::read_dir(format!("/proc/{pid}/fd")).expect("a process").count() as u64
}

/// The CPU time used by the live threads of a process.
///
/// # Panics
/// If there is no such process.
pub fn cpu_time(pid: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("a process");
    let nanos = threads.flatten().filter_map(|thread| {
        // The thread may have exited since it was listed.
        let stats = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        stats.split(' ').next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(nanos.sum())
}

/// Total bytes written to a directory's block device, or 0 if it has none. Per-process counters are unusable: with
/// large page cache folios, they charge a whole folio for a small write.
///
/// # Panics
/// If there is no such directory.
pub fn written(dir: &Path) -> u64 {
    let device = std::fs::metadata(dir).expect("a directory").dev();
    let major = rustix::fs::major(device);
    let minor = rustix::fs::minor(device);
    let stats = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"));
    // The unit is 512 bytes, regardless of the device's sector size.
    let sectors = stats.ok().and_then(|stats| stats.split_whitespace().nth(6)?.parse::<u64>().ok());
    sectors.unwrap_or_default() * 512
}

fn field(pid: u32, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("the field");
    let kib: u64 = line.trim().trim_end_matches(" kB").parse().expect("a number");
    kib * 1024
}
