//! The child process of `distkv lock` and `distkv queue run`: starts, signals and terminates it.
//!
//! The child stays in the process group of its parent, so that it can use the terminal. Its descendants are found
//! through `/proc` instead; this process is a subreaper, so that orphans remain among them.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, getpgid, getpgrp, getpid, getppid, kill_process, set_child_subreaper,
    set_parent_process_death_signal, wait,
};

use crate::signals::Received;

/// The time between SIGTERM and SIGKILL, and the longest wait after SIGKILL.
const GRACE: Duration = Duration::from_secs(2);

/// How often terminated processes are checked for their exit.
const POLL: Duration = Duration::from_millis(10);

/// The only child that this process starts.
pub struct Child {
    pid: Pid,
    /// Set once the child is reaped, after which its id may be reused.
    status: Option<u8>,
}

impl Child {
    /// Starts the command. The kernel kills it when the calling thread ends, for whatever reason.
    ///
    /// # Errors
    /// Those of `fork` and `exec`.
    pub fn spawn(command: &mut Command) -> io::Result<Child> {
        let parent = getpid();
        set_child_subreaper(Some(parent))?;
        let end_with_parent = move || {
            set_parent_process_death_signal(Some(Signal::KILL))?;
            // The parent may have died before the signal was requested.
            if getppid() == Some(parent) { Ok(()) } else { Err(Errno::SRCH.into()) }
        };
        // SAFETY: the closure only makes two system calls. It does not allocate or take a lock.
        #[allow(unsafe_code)]
        unsafe {
            command.pre_exec(end_with_parent)
        };
        Ok(Child { pid: Pid::from_child(&command.spawn()?), status: None })
    }

    /// The exit status as a shell reports it, or `None` while the child runs. Does not block.
    pub fn status(&mut self) -> Option<u8> {
        self.reap();
        self.status
    }

    /// Sends a received signal on to the child, unless the terminal has sent it to the child too.
    pub fn forward(&self, received: Received) {
        let delivered = received.from_kernel && getpgid(Some(self.pid)) == Ok(getpgrp());
        if !delivered
            && self.status.is_none()
            && let Some(signal) = Signal::from_named_raw(received.number)
        {
            send(self.pid, signal);
        }
    }

    /// Ends the child and its descendants with SIGTERM and, if necessary, SIGKILL.
    pub fn terminate(&mut self) {
        self.send_to_all(Signal::TERM);
        let begun = Instant::now();
        while self.reap() && begun.elapsed() < 2 * GRACE {
            if begun.elapsed() >= GRACE {
                self.send_to_all(Signal::KILL);
            }
            thread::sleep(POLL);
        }
    }

    fn send_to_all(&self, signal: Signal) {
        let mut pids = descendants(getpid());
        // Without /proc, at least the child is known.
        if self.status.is_none() && !pids.contains(&self.pid) {
            pids.push(self.pid);
        }
        pids.into_iter().for_each(|pid| send(pid, signal));
    }

    /// Collects the child and adopted orphans that have exited, and returns whether any still run.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.pid && self.status.is_none() => {
                    let exited = status.exit_status().and_then(|code| u8::try_from(code).ok());
                    self.status = exited.or(status.terminating_signal().map(signal_status));
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }
}

/// The exit status that stands for a signal.
pub fn signal_status(number: i32) -> u8 {
    u8::try_from(128 + number).unwrap_or(u8::MAX)
}

fn send(pid: Pid, signal: Signal) {
    if let Err(error) = kill_process(pid, signal) {
        tracing::debug!(?pid, %error, "cannot signal a process");
    }
}

/// The descendants of a process, parents first.
fn descendants(root: Pid) -> Vec<Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others: Vec<(Pid, Pid)> = entries
        .filter_map(|entry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            Some((pid, parent(&fs::read(entry.path().join("stat")).ok()?)?))
        })
        .collect();
    let (mut found, mut parents) = (Vec::new(), vec![root]);
    while let Some(next) = parents.pop() {
        for (pid, _) in others.extract_if(.., |(_, parent)| *parent == next) {
            found.push(pid);
            parents.push(pid);
        }
    }
    found
}

/// The parent in the contents of `/proc/PID/stat`.
fn parent(stat: &[u8]) -> Option<Pid> {
    // The command name in parentheses may contain any bytes.
    let fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    Pid::from_raw(fields.split_whitespace().nth(1)?.parse().ok().filter(|pid| *pid > 0)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parent_follows_any_command_name() {
        assert_eq!(parent(b"7 (a) S 9 (\xff) R 12 7 7 0"), Pid::from_raw(12));
        assert_eq!(parent(b"1 (init) S 0 1 1 0"), None);
    }
}
