//! Accepts connections and authenticates every HTTP/2 request on them, before any service sees it.
//!
//! Only gRPC health checks are answered without credentials. Until it has authenticated, a connection is limited in time
//! and bytes (`connection`), and the oldest is closed when there are too many, so they cannot lock out a real caller.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvcore_runtime::Restarts;
use kvcore_runtime::os::{NotInherited, poll_as_process};
use kvcore_types::access::Principal;
use kvcore_types::{Owner, Result};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::{Service as _, http};

use super::admission::AdmissionControl;
use super::connection::{Connection, ConnectionHandle};
use super::connection_limit::ConnectionLimiter;
use super::framing::LINK_PATH;
use super::keepalive::KeepaliveTimer;
use super::status::status;
use crate::accepted::{Accepted, Registry};
use crate::handler::{Handler, Origin};
use crate::security::{Remote, Security};
use crate::when_woken::when_woken;

/// The delay after `accept` fails, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that have yet to authenticate.
const MAX_UNAUTHENTICATED: usize = 256;
/// Health checks that one connection may make without credentials.
const ANONYMOUS_CHECKS: usize = 16;
/// How long calls in flight may take to finish on a connection that is being closed.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// The security settings of a process, and the connections that it has accepted.
#[derive(Default)]
pub(crate) struct Transport {
    pub(crate) security: Security,
    pub(crate) restarts: Restarts,
    pub(crate) accepted: Registry,
    /// Each connection without TLS holds a clone.
    plaintext: Arc<()>,
}

impl Transport {
    pub(crate) fn new(security: Security, restarts: Restarts) -> Transport {
        Transport { security, restarts, ..Transport::default() }
    }

    /// All open connections, and those without TLS.
    pub(crate) fn connections(&self) -> (usize, usize) {
        (self.accepted.len(), Arc::strong_count(&self.plaintext) - 1)
    }
}

/// The identity of a link's dialer. A refusal is sent in the link's handshake, where clients of every version understand it.
pub(super) type LinkOrigin = Arc<Result<Origin>>;

/// State shared by all connections of a listener.
pub(super) struct Acceptor {
    pub(super) transport: Arc<Transport>,
    pub(super) handler: Option<Arc<dyn Handler>>,
    pub(super) http: Builder<TokioExecutor>,
    pub(super) admission_control: AdmissionControl,
    pub(super) stop: watch::Receiver<bool>,
}

impl Acceptor {
    /// Accepts connections until it is stopped, then waits for them to end.
    pub(super) async fn run(self: Arc<Self>, listener: TcpListener) {
        let restarts = self.transport.restarts.clone();
        let state = (self, Some((NotInherited::new(&listener), listener)), JoinSet::new());
        let accepting = restarts.supervise("listener", state, |(this, listening, tasks)| {
            Box::pin(async {
                if let Some((_, listener)) = &*listening {
                    this.accept(listener, tasks).await;
                }
                *listening = None;
                while tasks.join_next().await.is_some() {}
            })
        });
        accepting.await;
    }

    async fn accept(self: &Arc<Self>, listener: &TcpListener, tasks: &mut JoinSet<()>) {
        let limiter = ConnectionLimiter::new();
        let restricted = self.transport.security.is_restricted();
        let mut pending = VecDeque::new();
        let mut failing = false;
        loop {
            while tasks.try_join_next().is_some() {}
            let accepted = tokio::select! {
                () = self.stopped() => break,
                accepted = poll_as_process(listener.accept()) => accepted,
            };
            let (tcp, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    if !std::mem::replace(&mut failing, true) {
                        tracing::warn!(%error, "cannot accept connections");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            // Closing an excess connection fails the client sooner than leaving it in the backlog.
            let (Some(slot), Ok(()), Ok(local)) =
                (limiter.admit(tcp.as_raw_fd()), tcp.set_nodelay(true), tcp.local_addr())
            else {
                continue;
            };
            let connection = Connection::new(tcp, slot, restricted, self.stop.clone());
            let this = self.clone();
            let authenticated = connection.authenticated();
            let task = tasks.spawn(async move {
                if let Err(error) = this.serve(connection, local, peer).await {
                    tracing::debug!(%error, %peer, "connection failed");
                }
            });
            if restricted {
                pending.push_back((task, authenticated));
                pending.retain(|(task, authenticated)| !task.is_finished() && !authenticated());
                if pending.len() > MAX_UNAUTHENTICATED
                    && let Some((oldest, _)) = pending.pop_front()
                {
                    oldest.abort();
                }
                // Lets the handshakes in progress advance before more connections displace them.
                tokio::task::yield_now().await;
            }
        }
    }

    async fn stopped(&self) {
        drop(self.stop.clone().wait_for(|stop| *stop).await);
    }

    async fn serve(
        &self,
        mut connection: Connection,
        local: SocketAddr,
        peer: SocketAddr,
    ) -> io::Result<()> {
        let security = &self.transport.security;
        let registered = self.transport.accepted.add(peer);
        let handle = connection.handle();
        let mut http = self.http.clone();
        http.timer(KeepaliveTimer { activity: connection.activity(), accepted: true });
        let first_byte = if security.is_restricted() { connection.first_byte().await? } else { 0 };
        let (stream, remote) = security.accept(connection, first_byte, local, peer).await?;
        let _plaintext = (!remote.is_encrypted()).then(|| self.transport.plaintext.clone());
        let checks = AtomicUsize::new(0);
        let source = (peer.ip(), Owner::connection(peer), &registered.accepted);
        let service = service_fn(|request: http::Request<hyper::body::Incoming>| {
            let mut admission_control = self.admission_control.clone();
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(handle.clone());
            let authenticated = self.authenticate(&remote, source, &handle, &checks, &mut request);
            let handler = self.handler.clone();
            async move {
                if let Err(error) = authenticated {
                    return Ok(status(&error).into_http());
                }
                poll_fn(|context| admission_control.poll_ready(context)).await?;
                admission_control
                    .call(request)
                    .await
                    .inspect(|response| count_rejection(handler.as_deref(), response))
            }
        });
        let mut served = pin!(http.serve_connection(TokioIo::new(stream), service));
        let closing = async {
            tokio::select! {
                () = self.stopped() => {}
                () = remote.invalidated() => {}
                () = registered.accepted.closing() => {}
            }
        };
        tokio::select! {
            ended = served.as_mut() => return ended.map_err(io::Error::other),
            () = when_woken(closing) => served.as_mut().graceful_shutdown(),
        }
        tokio::time::timeout(DRAIN_TIMEOUT, served).await?.map_err(io::Error::other)
    }

    /// Attaches its origin to a request.
    fn authenticate(
        &self,
        remote: &Remote,
        (ip, owner, accepted): (IpAddr, Owner, &Arc<Accepted>),
        handle: &ConnectionHandle,
        checks: &AtomicUsize,
        request: &mut http::Request<Body>,
    ) -> Result<()> {
        let header = request.headers().get(http::header::AUTHORIZATION);
        let principal = remote.principal(header.map(http::HeaderValue::as_bytes));
        let health = request.uri().path().starts_with("/grpc.health.v1.Health/")
            && checks.fetch_add(1, Ordering::Relaxed) < ANONYMOUS_CHECKS;
        if health && matches!(principal, Err(_) | Ok(Principal::Anonymous)) {
            return Ok(());
        }
        let origin = match &self.handler {
            Some(handler) => handler.authenticate(principal, Some(ip)),
            None => principal.map(|principal| Origin {
                principal,
                ip: Some(ip),
                owner,
                ..Origin::default()
            }),
        };
        let origin = origin.map(|origin| Origin { connection: Some(accepted.clone()), ..origin });
        let origin = origin.and_then(|origin| match origin.principal.may_be_node() {
            true => Ok(Origin { owner, ..origin }),
            false => handle.charge(origin.owner).map(|()| origin),
        });
        if request.uri().path() == LINK_PATH {
            request.extensions_mut().insert(LinkOrigin::new(origin));
        } else if !health || origin.is_ok() {
            let origin = origin?;
            accepted.identify(origin.user.as_ref(), "", false);
            request.extensions_mut().insert(origin);
        }
        Ok(())
    }
}

fn count_rejection(handler: Option<&dyn Handler>, response: &http::Response<Body>) {
    let code = response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
    if let (Some(Code::ResourceExhausted), Some(handler)) = (code, handler) {
        handler.count_rejection();
    }
}
