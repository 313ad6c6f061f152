//! A send window that aligns requests across partitions.
//!
//! Requests that reach a node together share its disk syncs, packets and thread wake-ups. When many
//! are in flight, new ones therefore wait for those to complete and are then sent together. Under
//! light load they are sent immediately. The wait is bounded, so a stalled request does not block
//! others.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// So many calls of a convoy leave as they come.
const FEW: usize = 8;
/// How long the next convoy waits for one.
const LONGEST: Duration = Duration::from_millis(20);

/// The convoys of a client, one after the other. Cheap to clone.
#[derive(Clone, Default)]
pub(in crate::client) struct Convoys(Arc<Inner>);

#[derive(Default)]
struct Inner {
    convoy: Mutex<Convoy>,
    over: Notify,
}

struct Convoy {
    number: u64,
    begun: Instant,
    /// Calls that have left with it, and those of them that are not back.
    left: usize,
    out: usize,
}

impl Default for Convoy {
    fn default() -> Convoy {
        Convoy { number: 0, begun: Instant::now(), left: 0, out: 0 }
    }
}

/// A call's place in a convoy, to be kept until it is back.
pub(in crate::client) struct Place {
    convoys: Convoys,
    number: u64,
}

impl Convoys {
    /// Returns when a call may leave.
    pub(in crate::client) async fn leave(&self) -> Place {
        let mut missed = None;
        loop {
            let over = self.0.over.notified();
            let end = {
                let mut convoy = self.0.convoy.lock();
                let now = Instant::now();
                if convoy.out == 0 || now >= convoy.begun + LONGEST {
                    *convoy = Convoy { number: convoy.number + 1, begun: now, left: 0, out: 0 };
                }
                let number = convoy.number;
                if convoy.left < FEW || missed.is_some_and(|missed| missed < number) {
                    convoy.left += 1;
                    convoy.out += 1;
                    return Place { convoys: self.clone(), number };
                }
                missed.get_or_insert(number);
                convoy.begun + LONGEST
            };
            if tokio::time::timeout_at(end, over).await.is_ok() {
                // Whoever was just answered may have another call that should come along.
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut convoy = self.convoys.0.convoy.lock();
        if convoy.number == self.number {
            convoy.out -= 1;
            if convoy.out == 0 {
                drop(convoy);
                self.convoys.0.over.notify_waiters();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    fn leave_few(convoys: &Convoys) -> Vec<Place> {
        let leave = || convoys.leave().now_or_never().expect("few leave as they come");
        std::iter::repeat_with(leave).take(FEW).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn those_who_came_meanwhile_leave_together_when_all_are_back() {
        let convoys = Convoys::default();
        let mut out = leave_few(&convoys);
        let mut next = Box::pin(join_all((0..2 * FEW).map(|_| convoys.leave())));
        while let Some(place) = out.pop() {
            assert!(next.as_mut().now_or_never().is_none(), "{} are out", out.len() + 1);
            drop(place);
        }
        let begun = Instant::now();
        let places = next.await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert!(convoys.leave().now_or_never().is_none(), "{} are out", places.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_hangs_holds_up_one_convoy_for_a_moment() {
        let convoys = Convoys::default();
        let begun = Instant::now();
        let hanging = leave_few(&convoys).pop();
        let next = convoys.leave().await;
        assert_eq!(begun.elapsed(), LONGEST);
        // What is not back belongs to a convoy that is over.
        drop(next);
        drop(leave_few(&convoys));
        drop(hanging);
        drop(leave_few(&convoys));
        assert_eq!(begun.elapsed(), LONGEST);
    }
}
