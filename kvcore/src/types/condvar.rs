//! A fork-safe condition variable.
//!
//! `parking_lot` links waiting threads into a process-wide list whose nodes are on their stacks. A
//! forked child inherits the list but not the threads, and reuses their stacks, which corrupts the
//! list. Here each thread waits in the kernel and leaves no such state.

use std::sync::{self, PoisonError};
use std::time::Duration;

use parking_lot::MutexGuard;

/// A condition variable for the locks of `parking_lot`. As with any, whoever waits looks at the condition again when
/// woken, which may happen without a reason.
#[derive(Debug, Default)]
pub struct Condvar {
    state: sync::Mutex<State>,
    woken: sync::Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// How often somebody was to be woken.
    wakes: u64,
    /// How many wait. As a rule nobody does, and then the kernel need not be asked to wake anybody.
    waiting: usize,
}

impl Condvar {
    /// Unlocks, and waits until woken, for so long at most; whether that time was up. Then it has locked again.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, patience: Duration) -> bool {
        let (mut state, before) = self.begin();
        MutexGuard::unlocked(guard, || {
            let waited =
                self.woken.wait_timeout_while(state, patience, |state| state.wakes == before);
            let result;
            (state, result) = waited.unwrap_or_else(PoisonError::into_inner);
            state.waiting -= 1;
            drop(state);
            result.timed_out()
        })
    }

    /// As [`wait_for`](Condvar::wait_for), without an end.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        let (state, before) = self.begin();
        MutexGuard::unlocked(guard, || {
            let waited = self.woken.wait_while(state, |state| state.wakes == before);
            waited.unwrap_or_else(PoisonError::into_inner).waiting -= 1;
        });
    }

    /// Counts one more that waits. Whoever changes the condition holds the lock that this one has now, and so comes to
    /// wake only after this.
    fn begin(&self) -> (sync::MutexGuard<'_, State>, u64) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.waiting += 1;
        let before = state.wakes;
        (state, before)
    }

    /// Wakes one that waits.
    pub fn notify_one(&self) {
        if self.wake() {
            self.woken.notify_one();
        }
    }

    /// Wakes all that wait.
    pub fn notify_all(&self) {
        if self.wake() {
            self.woken.notify_all();
        }
    }

    /// Whether anybody waits.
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
    fn no_wake_is_missed() {
        const ROUNDS: u32 = 20_000;
        let table = Arc::new((Mutex::new(0), Condvar::default()));
        let other = Arc::clone(&table);
        let play = |(ball, hit): &(Mutex<u32>, Condvar), mine: u32| {
            for _ in 0..ROUNDS {
                let mut ball = ball.lock();
                while *ball % 2 != mine {
                    hit.wait(&mut ball);
                }
                *ball += 1;
                hit.notify_one();
            }
        };
        let opponent = std::thread::spawn(move || play(&other, 1));
        play(&table, 0);
        opponent.join().unwrap();
        assert_eq!(*table.0.lock(), 2 * ROUNDS);
    }

    #[test]
    fn a_wait_has_an_end() {
        let (lock, never) = (Mutex::new(()), Condvar::default());
        assert!(never.wait_for(&mut lock.lock(), Duration::from_millis(1)));
        assert!(lock.try_lock().is_some());
    }
}
