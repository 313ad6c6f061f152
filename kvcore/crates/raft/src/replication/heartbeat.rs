//! Keeps heartbeats going while one is unanswered.
//!
//! openraft sends a follower its next heartbeat only when the last one has ended. A reply that is lost, or waits for the
//! follower's disk, would pause them until the call times out, and the follower would campaign. Ending the call early, as
//! openraft's `soft_ttl` suggests, would discard every reply on a link that is slower than that. So the heartbeat is repeated,
//! and the first reply to any copy counts. openraft credits it to the time of the first copy, which only shortens the lease.

use std::time::Duration;

use futures::future::select_all;

/// The most calls in flight for one heartbeat. A link's pending calls are limited, and all groups share them.
const COPIES: usize = 4;

/// The first result of `first`, or of the calls that `repeat` makes every `interval` until then.
pub(crate) async fn repeated<C: Future + Unpin>(
    first: C,
    interval: Duration,
    mut repeat: impl FnMut() -> Option<C>,
) -> C::Output {
    let mut calls = vec![first];
    loop {
        if let Ok((result, ..)) = tokio::time::timeout(interval, select_all(&mut calls)).await {
            return result;
        }
        calls.extend(repeat());
        if calls.len() > COPIES {
            // The first call stays, because its timeout ends this one.
            calls.remove(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_reply_counts_and_few_copies_stay_in_flight() {
        let interval = Duration::from_millis(250);
        let mut replies = Vec::new();
        let first = tokio::time::sleep(interval * 41 / 2).map(|()| Ok("late")).boxed();
        let repeat = || {
            let (reply, call) = oneshot::channel();
            replies.push(reply);
            assert!(replies.iter().filter(|reply| !reply.is_closed()).count() <= COPIES);
            Some(call.boxed())
        };
        assert_eq!(repeated(first, interval, repeat).await, Ok("late"));
        assert_eq!(replies.len(), 20);
    }
}
