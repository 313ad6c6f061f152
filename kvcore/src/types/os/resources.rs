//! The process's limits on memory, threads and file descriptors, which the host process owns, and CPU times.

use std::fs;
use std::path::Path;
use std::sync::{Arc, OnceLock, RwLock};
use std::thread;
use std::time::Duration;

use super::block_signals;
use crate::types::{Error, Kind, Result};

/// Checks that `count` more threads can start, before a call to code that cannot report a failure to start one.
///
/// # Errors
/// `Overloaded`, with the remedy.
pub(crate) fn check_threads(count: usize) -> Result<()> {
    // A thread that has ended may count against the limit for a moment longer.
    const MARGIN: usize = 2;
    // `thread::scope` would allocate a handle for the host's main thread, which leak checkers report.
    let exit = Arc::new(RwLock::new(()));
    let held = exit.write();
    let start = |_| {
        let exit = exit.clone();
        thread::Builder::new().name("distkv-check".into()).spawn(move || {
            block_signals();
            drop(exit.read());
        })
    };
    let threads = Vec::from_iter((0..count + MARGIN).map(start));
    drop(held);
    let joined = threads.into_iter().map(|thread| thread.map(|it| drop(it.join())));
    let started = Vec::from_iter(joined).into_iter().collect::<std::io::Result<()>>();
    started.map_err(no_thread)
}

/// The error for a thread that did not start.
pub(crate) fn no_thread(error: std::io::Error) -> Error {
    let message = "cannot start a thread; retry later, or raise the limit (`ulimit -u`, or the container's limit of tasks)";
    Error::new(Kind::Overloaded, message).because(error)
}

/// The soft limit on open files.
pub(crate) fn descriptor_limit() -> u32 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.and_then(|limit| limit.try_into().ok()).unwrap_or(u32::MAX)
}

/// How many descriptors clients must leave free. RocksDB may use half of them; the rest is for the log and for peers.
pub(crate) fn reserved_descriptors() -> u32 {
    (descriptor_limit() / 2).min(1024)
}

/// The lowest memory limit of the process's cgroup and its ancestors, in bytes. It is read once, because C and C++ create
/// default options for single calls.
pub(crate) fn cgroup_memory() -> Option<u64> {
    static LIMIT: OnceLock<Option<u64>> = OnceLock::new();
    *LIMIT.get_or_init(|| {
        lowest_limit(&fs::read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"))
    })
}

/// The idle time of all cores of the machine since boot, if available.
pub(crate) fn idle_time() -> Option<Duration> {
    let seconds =
        fs::read_to_string("/proc/uptime").ok()?.split_whitespace().nth(1)?.parse().ok()?;
    // Some sandboxes always report 0.
    Duration::try_from_secs_f64(seconds).ok().filter(|idle| !idle.is_zero())
}

/// How long a thread of this process has run or waited for a core, if available.
pub(crate) fn runnable_time(thread: i32) -> Option<Duration> {
    let text = fs::read_to_string(format!("/proc/self/task/{thread}/schedstat")).ok()?;
    text.split_whitespace().take(2).map(|nanos| nanos.parse().ok().map(Duration::from_nanos)).sum()
}

fn lowest_limit(cgroups: &str, mount: &Path) -> Option<u64> {
    let limits = cgroups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let files: &[&str] = match controllers {
            "" => &["memory.max", "memory.high"],
            "memory" => &["memory.limit_in_bytes"],
            _ => return None,
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        let paths = groups.flat_map(|group| {
            files.iter().map(move |file| mount.join(controllers).join(group).join(file))
        });
        paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok()).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_either_cgroup_version_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("a/memory.max", "300\n"),
            ("a/b/memory.max", "max\n"),
            ("a/b/memory.high", "400\n"),
            ("memory/memory.limit_in_bytes", "200\n"),
        ] {
            let path = mount.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, limit).unwrap();
        }
        assert_eq!(lowest_limit("0::/a/b\n", mount.path()), Some(300));
        assert_eq!(lowest_limit("3:cpu:/a\n4:memory:/docker/1\n", mount.path()), Some(200));
        assert_eq!(lowest_limit("0::/\n\n::\nx", mount.path()), None);
    }
}
