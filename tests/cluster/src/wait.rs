//! Polling helpers: wait for a condition, or assert that it holds for a period.

use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

/// Turns a condition into the result of a poll.
///
/// # Errors
/// `observed`, if the condition is false.
pub fn ensure<E>(condition: bool, observed: E) -> Result<(), E> {
    if condition { Ok(()) } else { Err(observed) }
}

/// Polls until the result is `Ok`, and returns its value.
///
/// # Panics
/// On timeout, with `what` and the last error in the message.
#[track_caller]
pub fn eventually<T, E: Display>(
    timeout: Duration,
    what: &str,
    mut poll: impl FnMut() -> Result<T, E>,
) -> T {
    let started = Instant::now();
    loop {
        match poll() {
            Ok(value) => return value,
            Err(last) if started.elapsed() >= timeout => {
                panic!("waited {:.1?} for {what}; last seen: {last}", started.elapsed())
            }
            Err(_) => thread::sleep(Duration::from_millis(20)),
        }
    }
}

/// Polls for the whole `span`, and asserts that every result is `Ok`.
///
/// # Panics
/// On the first error, with `what` and the elapsed time in the message.
#[track_caller]
pub fn throughout<E: Display>(span: Duration, what: &str, mut poll: impl FnMut() -> Result<(), E>) {
    let started = Instant::now();
    while started.elapsed() < span {
        if let Err(seen) = poll() {
            panic!("{what}: violated after {:.1?} of {span:?}; seen: {seen}", started.elapsed())
        }
        thread::sleep(Duration::from_millis(20));
    }
}
