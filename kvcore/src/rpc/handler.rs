//! The interface for incoming requests: the caller's identity and the request handler.

use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::accepted::Accepted;
use super::cluster_time::ClusterTime;
use super::message::{reply, request};
use crate::types::access::Principal;
use crate::types::{ClusterId, Error, Kind, NodeId, Owner, Result, os};

/// What the process on the other side of a link said about itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Caller {
    /// Its identity, or nothing for a client.
    pub node: Option<NodeId>,
    /// Where it can be dialed, or nothing for a client.
    pub address: Option<String>,
    /// The cluster it belongs to, or nothing if it has not joined one yet (or is a client that takes
    /// any).
    pub cluster: Option<ClusterId>,
    /// Whether the link is for snapshots only.
    pub bulk: bool,
    /// What the transport has verified. The other fields are only claims.
    pub origin: Origin,
}

/// Who a request comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Origin {
    /// The verified identity.
    pub principal: Principal,
    /// The source address of an accepted connection.
    pub ip: Option<IpAddr>,
    /// Whose share of the limits its requests use.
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
    pub(crate) fn client_name(&self) -> String {
        self.connection.as_ref().map_or_else(os::process_name, |connection| connection.name())
    }

    /// The owner of a request that another node has forwarded.
    pub fn forwarded_for(&self, request: &request::Body) -> Option<Owner> {
        let request::Body::Execute(execute) = request else { return None };
        (execute.hops > 0 && self.principal.may_be_node()).then_some(Owner(execute.owner))
    }
}

/// A reply that is being made.
pub type Answer = BoxFuture<'static, Result<reply::Body>>;

/// Answers the requests that arrive over all links of a process.
pub trait Handler: Send + Sync + 'static {
    /// Takes one request.
    ///
    /// Called in the order of arrival, on the task that reads the link: what happens before the
    /// future is returned must not block, and it decides the order. The future runs beside those of
    /// other requests. It is dropped when `timeout` (how long the caller waits) is over or the link
    /// is lost, so it must be safe to drop at any await. A panic is answered with `Internal`.
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, timeout: Duration) -> Answer;

    /// Decides whether a connection may stay, given what the transport found. Requests are still checked one by one.
    ///
    /// # Errors
    /// Why it may not.
    fn authenticate(&self, principal: Result<Principal>, ip: Option<IpAddr>) -> Result<Origin> {
        Ok(Origin { principal: principal?, ip, ..Origin::default() })
    }

    /// The node's cluster time, for the clients in its process. `None` while it does not serve.
    fn time(&self) -> Option<ClusterTime> {
        None
    }

    /// Notes that admission control rejected a request.
    fn count_rejection(&self) {}

    /// Passes a request on to a node that the caller has no link to. Called in order, like [`handle`](Handler::handle).
    ///
    /// # Errors
    /// Why it was not passed on.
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

/// Has the handler answer, held to the timeout, with a panic made into an error.
pub(super) fn answer(
    handler: &dyn Handler,
    caller: &Arc<Caller>,
    request: request::Body,
    timeout: Duration,
) -> impl Future<Output = Result<reply::Body>> + Send + 'static + use<> {
    let started =
        std::panic::catch_unwind(AssertUnwindSafe(|| handler.handle(caller, request, timeout)));
    async move {
        let answer = AssertUnwindSafe(started.map_err(|_| panicked())?).catch_unwind();
        match tokio::time::timeout(timeout, answer).await {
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
