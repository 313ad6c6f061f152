//! Schedules HTTP/2 keepalive pings.
//!
//! Hyper pings a silent connection and closes it if the ping times out. This module gives hyper a
//! timer that pauses while the connection is idle. A link between two nodes, or one with a call in
//! flight, is pinged every 500 ms; an idle client every 30 s.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

use crate::rpc::link::activity::Activity;

/// Between two pings on a connection that is silent while something is under way.
pub(super) const PING: Duration = Duration::from_millis(500);
/// How long a ping may go unanswered: with the above, a silent peer is noticed after 2 s.
pub(super) const PING_ANSWER: Duration = Duration::from_millis(1500);
/// Between two pings while nothing is under way: often enough for whatever stands between the two and forgets
/// connections, and to be rid of those whose other side is gone.
const IDLE: Duration = Duration::from_secs(30);

/// The clock by which one connection is pinged.
pub(super) struct Pings(pub(super) Activity);

/// Mutable to its owner alone; the lock is there because hyper wants to share it.
struct Due(Mutex<BoxFuture<'static, ()>>);

impl Timer for Pings {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(Due(Mutex::new(due(self.0.clone(), deadline).boxed())))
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
async fn due(activity: Activity, deadline: Instant) {
    tokio::time::sleep_until(deadline.into()).await;
    let lasting = async {
        while !activity.is_any() {
            activity.begun().await;
            tokio::time::sleep(PING).await;
        }
    };
    // Time is up when nothing was under way for so long, too.
    drop(tokio::time::timeout(IDLE, lasting).await);
}
