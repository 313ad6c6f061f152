//! Measures the resource usage of a process and the size of a directory.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

/// Bytes of disk under a directory; what vanishes while it is counted does not count.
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

/// Bytes of memory that a process has now.
///
/// # Panics
/// If there is no such process.
pub fn memory(pid: u32) -> u64 {
    field(pid, "VmRSS:")
}

/// The most bytes of memory that a process ever had.
///
/// # Panics
/// If there is no such process.
pub fn peak_memory(pid: u32) -> u64 {
    field(pid, "VmHWM:")
}

/// How many threads a process has now.
///
/// # Panics
/// If there is no such process.
pub fn threads(pid: u32) -> u64 {
    std::fs::read_dir(format!("/proc/{pid}/task")).expect("a process").count() as u64
}

/// How many files, sockets and the like a process has open now.
///
/// # Panics
/// If there is no such process.
pub fn descriptors(pid: u32) -> u64 {
    std::fs::read_dir(format!("/proc/{pid}/fd")).expect("a process").count() as u64
}

/// The processor time that the threads have taken which a process has now.
///
/// # Panics
/// If there is no such process.
pub fn processor(pid: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("a process");
    let nanos = threads.flatten().filter_map(|thread| {
        // One may have ended since it was listed.
        let told = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        told.split(' ').next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(nanos.sum())
}

/// The bytes that anybody has sent to the device that a directory lies on; 0 if it lies on none. What the kernel says of a
/// single process is of no use: where files are cached in large pieces, it counts the whole piece for a few bytes in it.
///
/// # Panics
/// If there is no such directory.
pub fn written(dir: &Path) -> u64 {
    let device = std::fs::metadata(dir).expect("a directory").dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let told = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"));
    // Sectors of 512 bytes, whatever the device has.
    let sectors = told.ok().and_then(|told| told.split_whitespace().nth(6)?.parse::<u64>().ok());
    sectors.unwrap_or_default() * 512
}

fn field(pid: u32, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("a field of it");
    let kib: u64 = line.trim().trim_end_matches(" kB").parse().expect("a number");
    kib * 1024
}
