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

use crate::link::activity::{Activity, Usage};
use crate::when_woken::when_woken;

/// The ping interval of a silent connection with calls in flight.
pub(super) const PING_INTERVAL: Duration = Duration::from_millis(500);
/// Together with the interval, this detects a silent peer after 2 s.
pub(super) const PING_TIMEOUT: Duration = Duration::from_millis(1500);
/// How much longer a node waits for a client, which may be paused or slow to read. No failover depends on that.
const CLIENT_GRACE: Duration = Duration::from_secs(20);
/// The extra time between two pings while only polls are in flight. Thousands of watchers may be connected to one node.
const POLL_EXTRA_INTERVAL: Duration = Duration::from_secs(2);
/// The ping interval of an idle connection. Keeps middlebox state alive and detects dead peers.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct KeepaliveTimer {
    pub(super) activity: Activity,
    /// Whether the other side has dialed.
    pub(super) accepted: bool,
}

/// The mutex is never locked; it only provides the `Sync` that hyper requires.
struct KeepaliveSleep(Mutex<BoxFuture<'static, ()>>);

impl Timer for KeepaliveTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        let due = when_woken(wait_until_due(self.activity.clone(), self.accepted, deadline));
        Box::pin(KeepaliveSleep(Mutex::new(due.boxed())))
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }
}

impl Sleep for KeepaliveSleep {}

impl Future for KeepaliveSleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.get_mut().0.get_mut().poll_unpin(context)
    }
}

/// Returns at the deadline if a call is in flight, and otherwise once calls have been in flight for a ping interval.
async fn wait_until_due(activity: Activity, accepted: bool, deadline: Instant) {
    // Hyper uses one timer for the interval and for the timeout. Only the timeout is longer than the interval.
    let awaits_ack = deadline > tokio::time::Instant::now().into_std() + PING_INTERVAL;
    tokio::time::sleep_until(deadline.into()).await;
    let calling = async {
        while !activity.has(Usage::Call) {
            activity.wait_for(Usage::Call).await;
            tokio::time::sleep(PING_INTERVAL).await;
        }
    };
    let polling = async {
        activity.wait_for(Usage::Poll).await;
        if !awaits_ack {
            tokio::time::sleep_until((deadline + POLL_EXTRA_INTERVAL).into()).await;
        }
    };
    // The timer also fires after the idle interval.
    drop(tokio::time::timeout(IDLE_INTERVAL, select(pin!(calling), pin!(polling))).await);
    if !awaits_ack {
        return;
    }
    let grace =
        if accepted && !activity.is_between_nodes() { CLIENT_GRACE } else { Duration::ZERO };
    let mut until = tokio::time::Instant::from(deadline) + grace;
    loop {
        until = activity.last_received().map_or(until, |at| until.max(at + PING_TIMEOUT + grace));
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
        for (node, timeout) in [(true, PING_TIMEOUT), (false, PING_TIMEOUT + CLIENT_GRACE)] {
            let timer = KeepaliveTimer { activity: Activity::default(), accepted: true };
            let _active = (
                timer.activity.begin(Usage::Call),
                node.then(|| timer.activity.begin_between_nodes()),
            );
            let begun = timer.now();
            timer.sleep(PING_TIMEOUT).await;
            assert_eq!(timer.now() - begun, timeout);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn polls_alone_lengthen_the_interval_but_not_the_timeout() {
        for (usages, interval, timeout) in [
            (&[][..], PING_INTERVAL + IDLE_INTERVAL, PING_TIMEOUT + IDLE_INTERVAL),
            (&[Usage::Call], PING_INTERVAL, PING_TIMEOUT),
            (&[Usage::Poll], PING_INTERVAL + POLL_EXTRA_INTERVAL, PING_TIMEOUT),
            (&[Usage::Poll, Usage::Call], PING_INTERVAL, PING_TIMEOUT),
        ] {
            let timer = KeepaliveTimer { activity: Activity::default(), accepted: false };
            let _active: Vec<_> = usages.iter().map(|usage| timer.activity.begin(*usage)).collect();
            for (requested, expected) in [(PING_INTERVAL, interval), (PING_TIMEOUT, timeout)] {
                let begun = timer.now();
                timer.sleep(requested).await;
                assert_eq!(timer.now() - begun, expected, "{usages:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_interval_counts_from_the_last_frame_when_the_timer_is_set_late() {
        let timer = KeepaliveTimer { activity: Activity::default(), accepted: false };
        let _active = timer.activity.begin(Usage::Poll);
        let last_frame = timer.now();
        tokio::time::advance(POLL_EXTRA_INTERVAL).await;
        timer.sleep_until(last_frame + PING_INTERVAL).await;
        assert_eq!(timer.now() - last_frame, PING_INTERVAL + POLL_EXTRA_INTERVAL);
    }
}
