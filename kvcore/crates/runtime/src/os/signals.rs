//! Keeps the host's signals away from the library's threads.

use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::signal::{SigSet, Signal};

/// The signals that concern the thread that gets them: faults, which a host may handle, and a profiler's timer.
const OWN: [Signal; 8] = [
    Signal::SIGSEGV,
    Signal::SIGBUS,
    Signal::SIGFPE,
    Signal::SIGILL,
    Signal::SIGTRAP,
    Signal::SIGSYS,
    Signal::SIGABRT,
    Signal::SIGPROF,
];

static ONLY_SIGPIPE: AtomicBool = AtomicBool::new(false);

/// For the JVM: makes [`block_signals`] block only SIGPIPE. The JVM handles signals on any thread. Its thread pools may
/// grow in a callback, and would pass the mask on to the program's child processes.
pub fn block_only_sigpipe() {
    ONLY_SIGPIPE.store(true, Ordering::Relaxed);
}

/// Blocks the signals for the process on this thread, and so on the threads that it starts. Each thread of the library
/// calls it first.
///
/// The kernel gives such a signal to any thread that does not block it, so a host that blocks one in order to wait for it
/// would be killed by it. With SIGPIPE blocked, a write to a closed connection fails instead of ending a C program.
pub fn block_signals() {
    let mut signals = SigSet::all();
    OWN.into_iter().for_each(|signal| signals.remove(signal));
    if ONLY_SIGPIPE.load(Ordering::Relaxed) {
        signals = Signal::SIGPIPE.into();
    }
    if let Err(error) = signals.thread_block() {
        tracing::warn!(%error, "signals are not blocked on a thread of the library");
    }
}
