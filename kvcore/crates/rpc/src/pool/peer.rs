//! A handle for sending requests to one process.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either};
use kvcore_types::{NodeId, Result};
use tokio::time::Instant;

use super::Inner;
use super::slots::Target;
use crate::cluster_time::ClusterTime;
use crate::handler::{Caller, Handler, run_handler};
use crate::message::{reply, request};
use crate::operation::{Priority, describe};

/// A call target: a node by id, any process at an address, or this process.
/// Cheap to clone; every clone may be used from any thread.
#[derive(Clone)]
pub struct Peer(PeerKind);

#[derive(Clone)]
enum PeerKind {
    Remote { pool: Arc<Inner>, target: Target },
    Local { handler: Arc<dyn Handler>, caller: Arc<Caller> },
}

impl Peer {
    pub(super) fn remote(pool: Arc<Inner>, target: Target) -> Peer {
        Peer(PeerKind::Remote { pool, target })
    }

    /// An in-process peer that calls the handler directly as `caller`, without encoding. The timeout still applies.
    /// Dropping a call drops the handler's future.
    pub fn local(handler: Arc<dyn Handler>, caller: Arc<Caller>) -> Peer {
        Peer(PeerKind::Local { handler, caller })
    }

    /// Sends a request. Snapshot chunks for a node use a separate link; all other requests share one, in order. The
    /// request is queued behind earlier ones before this returns. Await the reply inside a Tokio runtime, or drop the
    /// future to cancel the call.
    ///
    /// # Errors
    /// - `Unavailable`: it was not sent: there is no link, or none came up in time. After a failed
    ///   dial, calls fail at once for 50 ms, doubling to 1 s, with the error of that dial, which can
    ///   also be `WrongCluster` or `Unsupported`.
    /// - `Timeout`: it was sent, but timed out or lost its link before the reply.
    /// - `Overloaded`: a queue or in-flight limit is reached on either side.
    /// - `TooLarge`: it is above `limits::MESSAGE_BYTES`.
    /// - `Closed`: the pool is closed.
    /// - Any error from the peer.
    pub fn call(
        &self,
        request: request::Body,
        timeout: Duration,
    ) -> impl Future<Output = Result<reply::Body>> + Send + 'static + use<> {
        // An enclosing async block would store each future twice.
        match &self.0 {
            PeerKind::Local { handler, caller } => {
                Either::Left(run_handler(handler.as_ref(), caller, request, timeout))
            }
            PeerKind::Remote { pool, target } => {
                let priority = describe(&request).priority;
                let relay = self.relay().filter(|_| priority != Priority::Ping);
                let started = match relay {
                    None => pool
                        .link(&target.for_priority(priority))
                        .and_then(|link| link.start(request, timeout)),
                    Some((via, to)) => pool
                        .link(&Target::Node(via).for_priority(priority))
                        .and_then(|link| link.start_to(Some(to), request, timeout)),
                };
                match started {
                    Ok(pending) => Either::Right(Either::Left(pending.finish())),
                    Err(error) => Either::Right(Either::Right(future::ready(Err(error)))),
                }
            }
        }
    }

    /// Cluster time, as this process knows it. `None` for a local node that does not serve.
    pub fn time(&self) -> Option<ClusterTime> {
        match &self.0 {
            PeerKind::Local { handler, .. } => handler.time(),
            PeerKind::Remote { pool, .. } => Some(pool.time.clone()),
        }
    }

    /// The node that it calls, if it was named by its id.
    pub fn node(&self) -> Option<NodeId> {
        match &self.0 {
            PeerKind::Remote { target: Target::Node(node), .. } => Some(*node),
            _ => None,
        }
    }

    /// Whether this is a node in this process.
    pub fn is_local(&self) -> bool {
        matches!(&self.0, PeerKind::Local { .. })
    }

    /// The read cache of a node in this process.
    pub fn cache(&self) -> Option<kvcore_cache::Reader> {
        match &self.0 {
            PeerKind::Local { handler, .. } => handler.cache(),
            PeerKind::Remote { .. } => None,
        }
    }

    /// Whether there is a live link.
    pub fn connected(&self) -> bool {
        self.caller().is_some()
    }

    /// Whether the link was lost or could not be opened, and has not come back.
    pub fn is_down(&self) -> bool {
        matches!(&self.0, PeerKind::Remote { pool, target } if pool.slots.lock().is_down(target))
    }

    /// When the last packet arrived over any open link.
    pub fn last_received(&self) -> Option<Instant> {
        let PeerKind::Remote { pool, target } = &self.0 else { return None };
        let links = pool.slots.lock().open(target);
        links.iter().filter_map(|link| link.last_received()).max()
    }

    /// Whether calls go through another node, because the link is down.
    pub fn is_relayed(&self) -> bool {
        self.relay().is_some()
    }

    /// The relay and the destination.
    fn relay(&self) -> Option<(NodeId, NodeId)> {
        let PeerKind::Remote { pool, target: Target::Node(node) } = &self.0 else { return None };
        Some((pool.slots.lock().relay_for(*node)?, *node))
    }

    /// The peer's identity, if there is a live link.
    pub fn caller(&self) -> Option<Arc<Caller>> {
        match &self.0 {
            PeerKind::Local { caller, .. } => Some(Arc::clone(caller)),
            PeerKind::Remote { pool, target } => pool.current(target)?.caller(),
        }
    }

    /// Starts dialing in the background, unless there is a link or the backoff is active.
    pub fn dial(&self) {
        if let PeerKind::Remote { pool, target } = &self.0 {
            // The next call reports any error.
            drop(pool.link(target));
        }
    }

    /// Waits for a live link, dialing if necessary, and returns the peer's identity.
    ///
    /// # Errors
    /// `Unavailable` if none comes up in time, or why the dial failed: see [`Peer::call`].
    pub async fn connect(&self, timeout: Duration) -> Result<Arc<Caller>> {
        match &self.0 {
            PeerKind::Local { caller, .. } => Ok(Arc::clone(caller)),
            PeerKind::Remote { pool, target } => pool.link(target)?.opened(timeout).await,
        }
    }
}
