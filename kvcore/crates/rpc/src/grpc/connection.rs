//! An accepted TCP connection with handshake and shutdown timeouts.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use kvcore_runtime::os::NotInherited;
use kvcore_types::{Owner, Result};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::connection_limit::Slot;
use crate::link::activity::{Activity, ActivityGuard, Usage};
use crate::when_woken::when_woken;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for sending final frames before the connection is closed.
const LINGER: Duration = Duration::from_millis(200);
/// How much is read from a connection that has yet to authenticate.
const UNAUTHENTICATED_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// No request has arrived yet.
    Connected,
    /// Carries public RPCs. Stays open as long as pings are acknowledged.
    Public,
    /// A link was requested. A connection carries at most one.
    Handshaking,
    /// The link's handshake succeeded.
    Established,
    /// The link has closed.
    Closed,
}

/// Reports a link's progress to its connection, which closes when the guard is dropped or the handshake times out.
pub(crate) struct LinkGuard(ConnectionHandle);

impl LinkGuard {
    pub(crate) fn activity(&self) -> Activity {
        self.0.activity.clone()
    }

    pub(crate) fn mark_established(&self) {
        self.0.slot.mark_established();
        self.0.state.send_replace(State::Established);
    }

    /// Checks that a client may keep this connection.
    pub(crate) fn check_client(&self) -> Result<()> {
        self.0.slot.check_client()
    }
}

impl Drop for LinkGuard {
    fn drop(&mut self) {
        self.0.state.send_replace(State::Closed);
    }
}

/// Connection state shared with the services that handle its requests.
#[derive(Clone)]
pub(super) struct ConnectionHandle {
    state: Arc<watch::Sender<State>>,
    activity: Activity,
    slot: Arc<Slot>,
}

impl ConnectionHandle {
    /// Claims the connection for a link; `None` if it is already in use.
    pub(super) fn begin_link(&self) -> Option<LinkGuard> {
        self.set_first_use(State::Handshaking).then(|| LinkGuard(self.clone()))
    }

    /// Enters `next` if the connection is still unused. Returns whether it was.
    fn set_first_use(&self, next: State) -> bool {
        self.state.send_if_modified(|state| {
            let first = *state == State::Connected;
            if first {
                *state = next;
            }
            first
        })
    }

    /// Counts the connection in a user's share.
    pub(super) fn charge(&self, user: Owner) -> Result<()> {
        self.slot.charge(user)
    }

    /// Records a public RPC. Fails if the connection exceeds the limit for clients.
    pub(super) fn mark_public(&self) -> Result<()> {
        self.slot.check_client()?;
        self.set_first_use(State::Public);
        Ok(())
    }
}

/// A TCP connection that fails once the handshake times out, its link closes or the server stops.
/// This removes silent, malformed and half-open connections.
pub(super) struct Connection {
    _registration: NotInherited,
    tcp: TcpStream,
    handle: ConnectionHandle,
    expiry: BoxFuture<'static, ()>,
    expired: bool,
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
        let state = Arc::new(watch::Sender::new(State::Connected));
        let activity = Activity::default();
        let expiry =
            Box::pin(when_woken(expiry(state.subscribe(), activity.begin(Usage::Call), stop)));
        let handle = ConnectionHandle { state, activity, slot: Arc::new(slot) };
        Connection {
            _registration: NotInherited::new(&tcp),
            tcp,
            handle,
            expiry,
            expired: false,
            allowance: restricted.then_some(UNAUTHENTICATED_BYTES),
        }
    }

    pub(super) fn handle(&self) -> ConnectionHandle {
        self.handle.clone()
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

    /// Returns a check for whether the connection has authenticated. It does not keep the connection alive.
    pub(super) fn authenticated(&self) -> impl Fn() -> bool + Send + use<> {
        let state = self.handle.state.subscribe();
        move || matches!(*state.borrow(), State::Public | State::Established)
    }

    pub(super) fn activity(&self) -> Activity {
        self.handle.activity.clone()
    }

    /// Fails once the connection has expired. Checking on reads is enough, because a read is always pending.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.expired = self.expired || self.expiry.as_mut().poll(context).is_ready();
        if self.expired {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the connection's handshake or shutdown timed out",
            ));
        }
        Ok(())
    }
}

/// Returns when the connection expires. It counts as active during the handshake. After that a link tracks its own
/// activity, and a public connection is pinged like an idle one.
async fn expiry(
    mut state: watch::Receiver<State>,
    active: ActivityGuard,
    mut stop: watch::Receiver<bool>,
) {
    // A wait fails only if its sender was dropped, which also ends the connection.
    let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
    let finished = async {
        let established = state
            .wait_for(|state| matches!(state, State::Public | State::Established | State::Closed));
        let established = tokio::time::timeout(HANDSHAKE_TIMEOUT, established).await.is_ok();
        drop(active);
        if established {
            drop(state.wait_for(|state| *state == State::Closed).await);
        }
    };
    tokio::select! {
        () = stopped => {}
        () = finished => {}
    }
    tokio::time::sleep(LINGER).await;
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
                // `check` has registered the waker for a change of state and for the timeout.
                return Poll::Pending;
            }
            self.allowance = None;
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.tcp).poll_read(context, buffer);
        self.allowance = self
            .allowance
            .map(|remaining| remaining.saturating_sub(buffer.filled().len() - before));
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
