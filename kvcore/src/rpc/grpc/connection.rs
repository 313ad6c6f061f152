//! An accepted TCP connection with handshake and shutdown timeouts.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::connection_limit::Slot;
use crate::rpc::link::activity::{Active, Activity, Usage};
use crate::rpc::when_woken::when_woken;
use crate::types::os::NotInherited;
use crate::types::{Owner, Result};

/// How long whoever connects may take until the hello is said.
const HELLO: Duration = Duration::from_secs(5);
/// How long the last words may take after the end.
const LAST_WORDS: Duration = Duration::from_millis(200);
/// How much is read from a connection that has yet to authenticate.
const UNAUTHENTICATED_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Nothing but bytes came yet, of whatever kind.
    Connected,
    /// Plain calls come over it. It may stay for as long as it answers pings.
    Visited,
    /// A link was asked for. A connection carries one in its life.
    Entered,
    /// The hello was said and found good.
    Greeted,
    /// The link is gone.
    Over,
}

/// Lets a link tell the connection beneath it how far it got. The connection ends with the last
/// `Door` to it, or when nothing came through it in time.
pub(in crate::rpc) struct Door(Doorbell);

impl Door {
    /// What is under way over the connection, so that it is pinged meanwhile.
    pub(in crate::rpc) fn activity(&self) -> Activity {
        self.0.activity.clone()
    }

    /// Notes that the hello was said and found good.
    pub(in crate::rpc) fn greeted(&self) {
        self.0.slot.greeted();

        self.0.stage.send_replace(Stage::Greeted);
    }

    /// Checks that a client may keep this connection.
    pub(in crate::rpc) fn check_client(&self) -> Result<()> {
        self.0.slot.check_client()
    }
}

impl Drop for Door {
    fn drop(&mut self) {
        self.0.stage.send_replace(Stage::Over);
    }
}

/// What a connection tells those who serve requests over it.
#[derive(Clone)]
pub(super) struct Doorbell {
    stage: Arc<watch::Sender<Stage>>,
    activity: Activity,
    slot: Arc<Slot>,
}

impl Doorbell {
    /// Opens the door; nothing if that was done before.
    pub(super) fn enter(&self) -> Option<Door> {
        let first = self.stage.send_if_modified(|stage| {
            let first = *stage == Stage::Connected;
            if first {
                *stage = Stage::Entered;
            }
            first
        });
        first.then(|| Door(self.clone()))
    }

    /// Counts the connection in a user's share.
    pub(super) fn charge(&self, user: Owner) -> Result<()> {
        self.slot.charge(user)
    }

    /// Notes that a plain call has come, unless the connection is one too many.
    pub(super) fn visit(&self) -> Result<()> {
        self.slot.check_client()?;
        self.stage.send_if_modified(|stage| {
            let first = *stage == Stage::Connected;
            if first {
                *stage = Stage::Visited;
            }
            first
        });
        Ok(())
    }
}

/// A TCP connection that fails when its time is up: no hello, its link gone, or the server stopped.
/// So neither silence nor garbage nor a half-open connection can stay.
pub(super) struct Connection {
    _registration: NotInherited,
    tcp: TcpStream,
    bell: Doorbell,
    expiry: BoxFuture<'static, ()>,
    over: bool,
    /// Bytes that may still be read before authentication; `None` without a limit.
    allowance: Option<usize>,
}

impl Connection {
    pub(super) fn new(
        tcp: TcpStream,
        slot: Slot,
        restricted: bool,
        stop: watch::Receiver<bool>,
    ) -> Connection {
        let stage = Arc::new(watch::Sender::new(Stage::Connected));
        let activity = Activity::default();
        let expiry =
            Box::pin(when_woken(expiry(stage.subscribe(), activity.begin(Usage::Call), stop)));
        let bell = Doorbell { stage, activity, slot: Arc::new(slot) };
        Connection {
            _registration: NotInherited::new(&tcp),
            tcp,
            bell,
            expiry,
            over: false,
            allowance: restricted.then_some(UNAUTHENTICATED_BYTES),
        }
    }

    /// For those who serve what comes over it.
    pub(super) fn bell(&self) -> Doorbell {
        self.bell.clone()
    }

    /// Waits for the first byte, without consuming it.
    pub(super) async fn first_byte(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        poll_fn(|context| {
            self.check(context)?;
            self.tcp.poll_peek(context, &mut ReadBuf::new(&mut byte))
        })
        .await?;
        Ok(byte[0])
    }

    /// Tells whether the connection has authenticated by now, without keeping it alive.
    pub(super) fn authenticated(&self) -> impl Fn() -> bool + Send + use<> {
        let stage = self.bell.stage.subscribe();
        move || matches!(*stage.borrow(), Stage::Visited | Stage::Greeted)
    }

    /// What is under way over it.
    pub(super) fn activity(&self) -> Activity {
        self.bell.activity.clone()
    }

    /// Fails once the time is up. Only reads ask: a connection always waits for its next byte, so
    /// that is where the end is noticed.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.over = self.over || self.expiry.as_mut().poll(context).is_ready();
        if self.over {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the connection's handshake or shutdown timed out",
            ));
        }
        Ok(())
    }
}

/// Returns when the connection's time is up. It counts as active during the handshake. After that a link tracks its own
/// activity, and a public connection is pinged like an idle one.
async fn expiry(
    mut stage: watch::Receiver<Stage>,
    active: Active,
    mut stop: watch::Receiver<bool>,
) {
    // The waits themselves fail only when what they wait for is gone, which is an end as well.
    let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
    let left = async {
        let greeted =
            stage.wait_for(|stage| matches!(stage, Stage::Visited | Stage::Greeted | Stage::Over));
        let greeted = tokio::time::timeout(HELLO, greeted).await.is_ok();
        drop(active);
        if greeted {
            drop(stage.wait_for(|stage| *stage == Stage::Over).await);
        }
    };
    tokio::select! {
        () = stopped => {}
        () = left => {}
    }
    tokio::time::sleep(LAST_WORDS).await;
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        if self.allowance == Some(0) {
            if !self.authenticated()() {
                // `check` has registered the waker for a change of stage and for the timeout.
                return Poll::Pending;
            }
            self.allowance = None;
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.tcp).poll_read(context, buffer);
        self.allowance =
            self.allowance.map(|left| left.saturating_sub(buffer.filled().len() - before));
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}
