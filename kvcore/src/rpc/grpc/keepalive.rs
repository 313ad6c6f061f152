//! Schedules HTTP/2 keepalive pings.
//!
//! Hyper pings a silent connection and closes it if the ping times out. This module gives hyper a
//! timer that pauses while the connection is idle. A link between two nodes, or one with a call in
//! flight, is pinged every 500 ms; one with only polls for changes every 2.5 s, by the client; an idle one every 30 s.
//! A ping may wait behind a large message, so it does not time out while packets arrive.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, select};
use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

use crate::rpc::link::activity::{Activity, Usage};
use crate::rpc::when_woken::when_woken;

/// Between two pings on a connection that is silent while something is under way.
pub(super) const PING: Duration = Duration::from_millis(500);
/// How long a ping may go unanswered: with the above, a silent peer is noticed after 2 s.
pub(super) const PING_ANSWER: Duration = Duration::from_millis(1500);
/// How much longer a node waits for a client, which may be paused or slow to read. No failover depends on that.
const CLIENT_GRACE: Duration = Duration::from_secs(20);
/// The extra time between two pings while only polls are in flight. Thousands of watchers may be connected to one node.
const POLLING: Duration = Duration::from_secs(2);
/// Between two pings while nothing is under way: often enough for whatever stands between the two and forgets
/// connections, and to be rid of those whose other side is gone.
const IDLE: Duration = Duration::from_secs(30);

/// The clock by which one connection is pinged.
pub(super) struct Pings {
    pub(super) activity: Activity,
    /// Whether the other side has dialed.
    pub(super) accepted: bool,
}

/// Mutable to its owner alone; the lock is there because hyper wants to share it.
struct Due(Mutex<BoxFuture<'static, ()>>);

impl Timer for Pings {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        let due = when_woken(due(self.activity.clone(), self.accepted, deadline));
        Box::pin(Due(Mutex::new(due.boxed())))
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }
}

impl Sleep for Due {}

impl Future for Due {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.get_mut().0.get_mut().poll_unpin(context)
    }
}

/// Returns at the deadline if something is under way then, else once something has been for as long as it takes to a
/// ping.
async fn due(activity: Activity, accepted: bool, deadline: Instant) {
    // Hyper uses one timer for the interval and for the timeout. Only the timeout is longer than the interval.
    let awaits_answer = deadline > tokio::time::Instant::now().into_std() + PING;
    tokio::time::sleep_until(deadline.into()).await;
    let lasting = async {
        while !activity.has(Usage::Call) {
            activity.begun(Usage::Call).await;
            tokio::time::sleep(PING).await;
        }
    };
    let polling = async {
        activity.begun(Usage::Poll).await;
        if !awaits_answer {
            tokio::time::sleep_until((deadline + POLLING).into()).await;
        }
    };
    // Time is up when nothing was under way for so long, too.
    drop(tokio::time::timeout(IDLE, select(pin!(lasting), pin!(polling))).await);
    if !awaits_answer {
        return;
    }
    let grace =
        if accepted && !activity.is_between_nodes() { CLIENT_GRACE } else { Duration::ZERO };
    let mut until = tokio::time::Instant::from(deadline) + grace;
    loop {
        until = activity.last_received().map_or(until, |at| until.max(at + PING_ANSWER + grace));
        if until <= tokio::time::Instant::now() {
            return;
        }
        tokio::time::sleep_until(until).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_waits_longer_for_a_client_than_for_a_node() {
        for (node, timeout) in [(true, PING_ANSWER), (false, PING_ANSWER + CLIENT_GRACE)] {
            let pings = Pings { activity: Activity::default(), accepted: true };
            let _active = (
                pings.activity.begin(Usage::Call),
                node.then(|| pings.activity.begin_between_nodes()),
            );
            let begun = pings.now();
            pings.sleep(PING_ANSWER).await;
            assert_eq!(pings.now() - begun, timeout);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn polls_alone_lengthen_the_interval_but_not_the_timeout() {
        for (usages, interval, timeout) in [
            (&[][..], PING + IDLE, PING_ANSWER + IDLE),
            (&[Usage::Call], PING, PING_ANSWER),
            (&[Usage::Poll], PING + POLLING, PING_ANSWER),
            (&[Usage::Poll, Usage::Call], PING, PING_ANSWER),
        ] {
            let pings = Pings { activity: Activity::default(), accepted: false };
            let _active: Vec<_> = usages.iter().map(|usage| pings.activity.begin(*usage)).collect();
            for (asked, expected) in [(PING, interval), (PING_ANSWER, timeout)] {
                let begun = pings.now();
                pings.sleep(asked).await;
                assert_eq!(pings.now() - begun, expected, "{usages:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_interval_counts_from_the_last_frame_when_the_timer_is_set_late() {
        let pings = Pings { activity: Activity::default(), accepted: false };
        let (_active, last_frame) = (pings.activity.begin(Usage::Poll), pings.now());
        tokio::time::advance(POLLING).await;
        pings.sleep_until(last_frame + PING).await;
        assert_eq!(pings.now() - last_frame, PING + POLLING);
    }
}
