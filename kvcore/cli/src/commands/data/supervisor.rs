//! Runs a command for as long as a lock or the claim of a job is held.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use kvcore::api::{Error, Kind, Op, Result};
use rustix::io::Errno;
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM};

use crate::child::{self, Child};
use crate::output::report;
use crate::signals::{Listener, Received};

/// Pending wake-ups. When the queue is full, the main thread is about to check its state anyway.
const WAKE_UPS: usize = 64;

/// The command for a program and its arguments.
pub fn command(words: &[OsString]) -> Command {
    let mut command = Command::new(words.first().cloned().unwrap_or_default());
    command.args(words.iter().skip(1));
    command
}

/// Reports a program that is missing or not executable, and returns the exit status for that.
pub fn check_executable(words: &[OsString]) -> Option<u8> {
    let program = words.first()?;
    let Err(which::Error::CannotFindBinaryPath) = which::which(program) else { return None };
    let exists = program.as_encoded_bytes().contains(&b'/') && Path::new(program).exists();
    Some(cannot_run(program, if exists { Errno::ACCESS } else { Errno::NOENT }.into()))
}

/// Reports why a program cannot be started, and returns the exit status.
pub fn cannot_run(program: &OsStr, cause: io::Error) -> u8 {
    let status = if cause.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
    let error = Error::new(Kind::InvalidArgument, "cannot run the command")
        .with("program", program.display())
        .because(cause);
    report::eprint_line(&format!("error: {}: {error}", error.kind()));
    status
}

/// Wakes the main thread for signals, exits of children and completed operations.
pub struct Events {
    sender: SyncSender<Option<Received>>,
    receiver: Receiver<Option<Received>>,
    signalled: Cell<bool>,
    _listener: Listener,
}

impl Events {
    pub fn start() -> Result<Events> {
        let mut numbers = vec![SIGINT, SIGTERM, SIGCHLD];
        // A signal that is ignored, as SIGHUP is under `nohup`, stays so.
        numbers.extend([SIGHUP, SIGQUIT].into_iter().filter(|signal| !child::is_ignored(*signal)));
        let (sender, receiver) = sync_channel(WAKE_UPS);
        let signals = sender.clone();
        let listener = Listener::start(&numbers, move |signal| {
            // Unlike a wake-up, a signal may not be dropped.
            signals.send((signal.number != SIGCHLD).then_some(signal)).unwrap_or_default();
        })?;
        Ok(Events { sender, receiver, signalled: Cell::new(false), _listener: listener })
    }

    pub fn wake_after<T: Send + 'static>(&self, operation: &Op<T>) {
        let sender = self.sender.clone();
        operation.on_ready(move || sender.try_send(None).unwrap_or_default());
    }

    /// Blocks until something happens, and returns it if it is a stop signal.
    fn next(&self) -> Option<Received> {
        self.receiver.recv().ok().flatten().inspect(|_| self.signalled.set(true))
    }

    /// Blocks until an event or the timeout, and returns the signals that have arrived.
    pub fn signals_within(&self, timeout: Duration) -> impl Iterator<Item = Received> {
        let events =
            self.receiver.recv_timeout(timeout).into_iter().chain(self.receiver.try_iter());
        events.flatten().inspect(|_| self.signalled.set(true))
    }

    /// Whether this process has received a stop signal.
    pub fn was_signalled(&self) -> bool {
        self.signalled.get() || self.signals_within(Duration::ZERO).next().is_some()
    }

    /// The result of an operation, or the signal for which it was cancelled.
    pub fn wait<T: Send + 'static>(&self, operation: Op<T>) -> Result<Result<T, Received>> {
        self.wake_after(&operation);
        loop {
            if let Some(signal) = self.next() {
                operation.cancel();
                return Ok(Err(signal));
            }
            if let Some(result) = operation.take() {
                return result.map(Ok);
            }
        }
    }

    /// Runs the command and returns its status. If `lost` completes first, terminates it and returns `None`.
    pub fn supervise(&self, command: &mut Command, lost: &Op<()>) -> Option<u8> {
        self.wake_after(lost);
        let mut child = match Child::spawn(command) {
            Ok(child) => child,
            Err(cause) => return Some(cannot_run(command.get_program(), cause)),
        };
        loop {
            if let Some(status) = child.status() {
                // A shell that dies of a signal leaves its children running, beside the next holder.
                if child.has_died_of_signal() || self.was_signalled() {
                    child.terminate();
                }
                return Some(status);
            }
            if lost.is_ready() {
                child.terminate();
                return None;
            }
            if let Some(signal) = self.next() {
                child.forward(signal);
            }
        }
    }
}
