//! The child processes of `distkv lock`, `queue run` and `queue work`: starts, signals and terminates them.
//!
//! A single [`Child`] stays in the process group of its parent, so that it can use the terminal. Its descendants are found
//! through `/proc` instead; this process is a subreaper, so that orphans remain among them.
//! Each command of a worker leads a [`Session`], which identifies its descendants and keeps Ctrl-C from them.

use std::collections::HashSet;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpgid, getpgrp, getpid, getppid, getsid, kill_process,
    kill_process_group, setsid, test_kill_process_group, wait,
};

use crate::platform;
use crate::signals::Received;

/// The time between SIGTERM and SIGKILL, and the longest wait after SIGKILL.
const GRACE: Duration = Duration::from_secs(2);

/// How often terminated processes are checked for their exit.
const POLL: Duration = Duration::from_millis(10);

/// The only child that this process starts.
pub struct Child {
    pid: Pid,
    /// Set once the child is reaped, after which its id may be reused.
    status: Option<WaitStatus>,
}

impl Child {
    /// Starts the command. Linux kills it when the calling thread ends, for whatever reason.
    ///
    /// # Errors
    /// Those of `fork` and `exec`.
    pub fn spawn(command: &mut Command) -> io::Result<Child> {
        platform::adopt_orphans()?;
        Ok(Child { pid: spawn(command, false)?, status: None })
    }

    /// The exit status as a shell reports it, or `None` while the child runs. Does not block.
    pub fn status(&mut self) -> Option<u8> {
        self.reap();
        self.status.map(shell_status)
    }

    /// Whether [`status`](Child::status) has found that a signal ended the child.
    pub fn has_died_of_signal(&self) -> bool {
        self.status.is_some_and(WaitStatus::signaled)
    }

    /// Sends a received signal on to the child, unless the terminal has sent it to the child too.
    pub fn forward(&self, received: Received) {
        // A terminal that closes sends SIGHUP only to the leader of its session.
        let is_hangup = received.number == libc::SIGHUP && getsid(None) == Ok(getpid());
        let is_for_group = received.from_kernel && !is_hangup;
        let delivered = is_for_group && getpgid(Some(self.pid)) == Ok(getpgrp());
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
        let started = Instant::now();
        while self.reap() && started.elapsed() < 2 * GRACE {
            if started.elapsed() >= GRACE {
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
                    self.status = Some(status);
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }
}

/// One of several children, with the processes in its session.
pub struct Session {
    leader: Pid,
    status: Option<u8>,
    /// When it got SIGTERM.
    terminated: Option<Instant>,
}

impl Session {
    /// As [`Child::spawn`].
    pub fn spawn(mut command: Command) -> io::Result<Session> {
        Ok(Session { leader: spawn(&mut command, true)?, status: None, terminated: None })
    }

    /// Records an item of [`exited`], if it is about this child.
    pub fn record_exit(&mut self, pid: Pid, status: u8) {
        if pid == self.leader {
            self.status.get_or_insert(status);
        }
    }

    /// The child's exit status as a shell reports it, once that is recorded.
    pub fn status(&self) -> Option<u8> {
        self.status
    }

    pub fn is_terminating(&self) -> bool {
        self.terminated.is_some()
    }

    /// Ends its processes with SIGTERM and, if necessary, SIGKILL. Does not block: call it until it returns true.
    pub fn terminate(&mut self) -> bool {
        let members = processes()
            .filter(|(_, process)| process.session == Some(self.leader) && !process.is_zombie);
        let mut groups =
            HashSet::<Pid>::from_iter(members.filter_map(|(_, process)| process.group));
        // Without /proc, at least the child's group is known.
        let runs = self.status.is_none()
            || processes().next().is_none() && test_kill_process_group(self.leader).is_ok();
        groups.extend(runs.then_some(self.leader));
        let is_first = !self.is_terminating();
        let elapsed = self.terminated.get_or_insert_with(Instant::now).elapsed();
        if is_first || elapsed >= GRACE {
            let signal = if is_first { Signal::TERM } else { Signal::KILL };
            for group in &groups {
                if let Err(error) = kill_process_group(*group, signal) {
                    tracing::debug!(group = group.as_raw_nonzero().get(), %error, "cannot signal a process group");
                }
            }
        }
        groups.is_empty() || elapsed >= 2 * GRACE
    }
}

/// Collects the children that have exited, with their statuses. Does not block.
pub fn exited() -> impl Iterator<Item = (Pid, u8)> {
    std::iter::from_fn(|| wait(WaitOptions::NOHANG).ok()?)
        .map(|(pid, status)| (pid, shell_status(status)))
}

fn spawn(command: &mut Command, new_session: bool) -> io::Result<Pid> {
    let parent = getpid();
    let prepare = move || {
        if new_session {
            setsid()?;
        }
        platform::die_with_parent()?;
        // The parent may have died before the signal was requested.
        if getppid() == Some(parent) { Ok(()) } else { Err(Errno::SRCH.into()) }
    };
    // SAFETY: the closure only makes system calls. It does not allocate or take a lock.
    #[allow(unsafe_code)]
    unsafe {
        command.pre_exec(prepare)
    };
    Ok(Pid::from_child(&command.spawn()?))
}

/// Whether this process ignores a signal, as it does SIGHUP under `nohup`. Children inherit that.
pub fn is_ignored(signal: i32) -> bool {
    // SAFETY: zeros are a valid `sigaction`, and without a new action the call only reads the current one.
    #[allow(unsafe_code)]
    unsafe {
        let mut action = std::mem::zeroed::<libc::sigaction>();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

fn shell_status(status: WaitStatus) -> u8 {
    let exited = status.exit_status().and_then(|code| u8::try_from(code).ok());
    exited.or(status.terminating_signal().map(signal_status)).unwrap_or(u8::MAX)
}

/// The exit status that stands for a signal.
pub fn signal_status(number: i32) -> u8 {
    u8::try_from(128 + number).unwrap_or(u8::MAX)
}

fn send(pid: Pid, signal: Signal) {
    if let Err(error) = kill_process(pid, signal) {
        tracing::debug!(pid = pid.as_raw_nonzero().get(), %error, "cannot signal a process");
    }
}

/// The descendants of a process, parents first.
fn descendants(root: Pid) -> Vec<Pid> {
    let mut others = Vec::from_iter(processes());
    let mut found = Vec::new();
    let mut parents = vec![root];
    while let Some(next) = parents.pop() {
        for (pid, _) in others.extract_if(.., |(_, process)| process.parent == Some(next)) {
            found.push(pid);
            parents.push(pid);
        }
    }
    found
}

fn processes() -> impl Iterator<Item = (Pid, Stat)> {
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        Some((pid, Stat::parse(&fs::read(entry.path().join("stat")).ok()?)?))
    })
}

/// The first fields of `/proc/PID/stat`.
struct Stat {
    is_zombie: bool,
    parent: Option<Pid>,
    group: Option<Pid>,
    session: Option<Pid>,
}

impl Stat {
    fn parse(stat: &[u8]) -> Option<Stat> {
        // The command name in parentheses may contain any bytes.
        let mut fields =
            str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?.split_whitespace();
        let is_zombie = fields.next()? == "Z";
        let mut pid = || Pid::from_raw(fields.next()?.parse().ok().filter(|pid| *pid > 0)?);
        Some(Stat { is_zombie, parent: pid(), group: pid(), session: pid() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_follow_any_command_name() {
        let stat = Stat::parse(b"7 (a) Z 9 (\xff) R 12 7 5 0").unwrap();
        assert_eq!([stat.parent, stat.group, stat.session], [12, 7, 5].map(Pid::from_raw));
        assert!(!stat.is_zombie);
        assert_eq!(Stat::parse(b"1 (init) S 0 1 1 0").unwrap().parent, None);
    }
}
