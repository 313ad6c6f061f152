//! CPU usage of processes, and waiting for their background work to finish.

use std::process::Command;
use std::thread;
use std::time::Duration;

use cluster::eventually;

/// The unit of CPU times in `/proc` (`USER_HZ` is 100).
const TICK: Duration = Duration::from_millis(10);
/// Processes are idle when together they use at most a tenth of a core for this long.
const IDLE_WINDOW: Duration = Duration::from_millis(500);
const SETTLE: Duration = Duration::from_secs(11);
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);

/// Total user and system time, including threads that have exited.
pub fn cpu_time(pids: &[u32]) -> Duration {
    let stat = |pid| std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("a process");
    pids.iter().map(|pid| TICK * ticks(&stat(pid)).expect("utime and stime")).sum()
}

fn ticks(stat: &str) -> Option<u32> {
    // The command name in parentheses may itself contain spaces and parentheses.
    let fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.skip(11).take(2).map(|field| field.parse::<u32>().ok()).sum()
}

/// Waits for the work that follows a fill. distkv flushes its state and frees its log after up to 10 s without writes.
pub fn wait_settled(servers: &[u32]) {
    wait_idle(servers);
    thread::sleep(SETTLE);
    wait_idle(servers);
}

/// Waits until the servers are idle, then writes the data file system's dirty pages to disk.
pub fn wait_idle(servers: &[u32]) {
    eventually(IDLE_TIMEOUT, "the servers to become idle", || {
        let before = cpu_time(servers);
        thread::sleep(IDLE_WINDOW);
        let used = cpu_time(servers).saturating_sub(before);
        if used <= IDLE_WINDOW / 10 { Ok(()) } else { Err(format!("{used:?} of CPU time")) }
    });
    let status = Command::new("sync").arg("-f").arg(std::env::temp_dir()).status();
    assert!(status.expect("sync runs").success(), "sync failed");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds_user_and_system_time() {
        assert_eq!(ticks("7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 120 34 5 6 20 0"), Some(154));
    }
}
