//! The interface for incoming requests: the caller's identity and the request handler.

use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_runtime::os;
use kvcore_types::access::Principal;
use kvcore_types::{ClusterId, Error, Kind, NodeId, Owner, Result};

use super::accepted::Accepted;
use super::cluster_time::ClusterTime;
use super::message::{reply, request};

/// The peer of a link, as stated in its handshake.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Caller {
    /// Its node id; `None` for a client.
    pub node: Option<NodeId>,
    /// Its advertised address; `None` for a client.
    pub address: Option<String>,
    /// Its cluster; `None` if it has not joined one yet, or is a client that accepts any.
    pub cluster: Option<ClusterId>,
    /// Whether the link is for snapshots only.
    pub bulk: bool,
    /// The identity verified by the transport. The other fields are only claims.
    pub origin: Origin,
}

/// The source of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Origin {
    /// The verified identity.
    pub principal: Principal,
    /// The source address of an accepted connection.
    pub ip: Option<IpAddr>,
    /// The owner whose share of the limits is charged.
    pub owner: Owner,
    /// The principal's name, if it is a user.
    pub user: Option<Arc<str>>,
    /// The accepted connection that it came over.
    pub connection: Option<Arc<Accepted>>,
}

impl Origin {
    /// The node's own process.
    pub const LOCAL: Origin = Origin {
        principal: Principal::Trusted,
        ip: None,
        owner: Owner::NONE,
        user: None,
        connection: None,
    };

    /// The caller's name in logs and reports: its process or its address.
    pub fn client_name(&self) -> String {
        self.connection.as_ref().map_or_else(os::process_name, |connection| connection.name())
    }

    /// The owner of a request that another node has forwarded.
    pub fn forwarded_for(&self, request: &request::Body) -> Option<Owner> {
        let request::Body::Execute(execute) = request else { return None };
        (execute.hops > 0 && self.principal.may_be_node()).then_some(Owner(execute.owner))
    }
}

/// A reply future.
pub type Answer = BoxFuture<'static, Result<reply::Body>>;

/// Answers the requests that arrive over all links of a process.
pub trait Handler: Send + Sync + 'static {
    /// Handles one request.
    ///
    /// Called in arrival order on the link's reader task, so work done before returning is ordered and must not block.
    /// The futures run concurrently. They must be cancel-safe: each is dropped when the caller's `timeout` expires or
    /// the link is lost. A panic becomes an `Internal` error.
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, timeout: Duration) -> Answer;

    /// Accepts or rejects the principal that the transport found. Each request is still authorized separately.
    ///
    /// # Errors
    /// The reason for the rejection.
    fn authenticate(&self, principal: Result<Principal>, ip: Option<IpAddr>) -> Result<Origin> {
        Ok(Origin { principal: principal?, ip, ..Origin::default() })
    }

    /// What a node that is still starting waits for, if any caller may know that.
    fn start_progress(&self) -> Option<String> {
        None
    }

    /// The node's cluster time, for the clients in its process. `None` while it does not serve.
    fn time(&self) -> Option<ClusterTime> {
        None
    }

    /// The node's read cache, for the clients in its process.
    fn cache(&self) -> Option<kvcore_cache::Reader> {
        None
    }

    /// Records that admission control rejected a request.
    fn count_rejection(&self) {}

    /// Passes a request on to a node that the caller has no link to. Called in order, like [`handle`](Handler::handle).
    ///
    /// # Errors
    /// The reason why it was not relayed.
    fn relay(
        &self,
        _caller: &Caller,
        _to: NodeId,
        _request: request::Body,
        _timeout: Duration,
    ) -> Result<Answer> {
        Err(Error::new(Kind::Unavailable, "this process does not relay requests"))
    }
}

/// Runs the handler with a timeout, and converts a panic into an error.
pub(super) fn run_handler(
    handler: &dyn Handler,
    caller: &Arc<Caller>,
    request: request::Body,
    timeout: Duration,
) -> impl Future<Output = Result<reply::Body>> + Send + 'static + use<> {
    let started =
        std::panic::catch_unwind(AssertUnwindSafe(|| handler.handle(caller, request, timeout)));
    async move {
        let future = AssertUnwindSafe(started.map_err(|_| panicked())?).catch_unwind();
        match tokio::time::timeout(timeout, future).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(panicked()),
            Err(_) => Err(Error::new(Kind::Timeout, "timed out handling the request")
                .with("timeout_ms", timeout.as_millis())),
        }
    }
}

fn panicked() -> Error {
    tracing::error!("a request handler panicked");
    Error::internal("the request handler panicked")
}
