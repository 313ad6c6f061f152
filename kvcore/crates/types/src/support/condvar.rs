//! A fork-safe condition variable.
//!
//! `parking_lot` links waiting threads into a process-wide list whose nodes are on their stacks. A
//! forked child inherits the list but not the threads, and reuses their stacks, which corrupts the
//! list. Here each thread waits in the kernel and leaves no such state.

use std::sync::{self, PoisonError};
use std::time::Duration;

use parking_lot::MutexGuard;

/// A condition variable for `parking_lot` mutexes. Wakeups may be spurious, so recheck the condition.
#[derive(Debug, Default)]
pub struct Condvar {
    state: sync::Mutex<State>,
    woken: sync::Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The number of notifications so far.
    wakes: u64,
    /// The number of waiters. Usually zero, which lets a notification skip the system call.
    waiting: usize,
}

impl Condvar {
    /// Releases the lock until notified or timed out, then reacquires it. Returns whether it timed out.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) -> bool {
        let (mut state, before) = self.register_waiter();
        MutexGuard::unlocked(guard, || {
            let waited =
                self.woken.wait_timeout_while(state, timeout, |state| state.wakes == before);
            let result;
            (state, result) = waited.unwrap_or_else(PoisonError::into_inner);
            state.waiting -= 1;
            drop(state);
            result.timed_out()
        })
    }

    /// As [`wait_for`](Condvar::wait_for), without a timeout.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        let (state, before) = self.register_waiter();
        MutexGuard::unlocked(guard, || {
            let waited = self.woken.wait_while(state, |state| state.wakes == before);
            waited.unwrap_or_else(PoisonError::into_inner).waiting -= 1;
        });
    }

    /// Registers a waiter. The caller still holds the lock that guards the condition, so no notification is lost.
    fn register_waiter(&self) -> (sync::MutexGuard<'_, State>, u64) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.waiting += 1;
        let before = state.wakes;
        (state, before)
    }

    /// Wakes one waiter.
    pub fn notify_one(&self) {
        if self.wake() {
            self.woken.notify_one();
        }
    }

    /// Wakes all waiters.
    pub fn notify_all(&self) {
        if self.wake() {
            self.woken.notify_all();
        }
    }

    /// Counts a notification, and returns whether there are waiters.
    fn wake(&self) -> bool {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.wakes = state.wakes.wrapping_add(1);
        state.waiting > 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    #[test]
    fn no_wakeup_is_lost() {
        const ROUNDS: u32 = 20_000;
        let shared = Arc::new((Mutex::new(0), Condvar::default()));
        let other = Arc::clone(&shared);
        let alternate = |(counter, changed): &(Mutex<u32>, Condvar), parity: u32| {
            for _ in 0..ROUNDS {
                let mut counter = counter.lock();
                while *counter % 2 != parity {
                    changed.wait(&mut counter);
                }
                *counter += 1;
                changed.notify_one();
            }
        };
        let thread = std::thread::spawn(move || alternate(&other, 1));
        alternate(&shared, 0);
        thread.join().unwrap();
        assert_eq!(*shared.0.lock(), 2 * ROUNDS);
    }

    #[test]
    fn a_wait_times_out() {
        let lock = Mutex::new(());
        let never = Condvar::default();
        assert!(never.wait_for(&mut lock.lock(), Duration::from_millis(1)));
        assert!(lock.try_lock().is_some());
    }
}
