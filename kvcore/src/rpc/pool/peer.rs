//! A handle for sending requests to one process.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either};
use tokio::time::Instant;

use super::Inner;
use super::slots::Target;
use crate::rpc::cluster_time::ClusterTime;
use crate::rpc::handler::{Caller, Handler, answer};
use crate::rpc::message::{reply, request};
use crate::rpc::operation::{Priority, describe};
use crate::types::{NodeId, Result};

/// One process to call: a node by its id, whoever answers at an address, or this process itself.
/// Cheap to clone; every clone may be used from any thread.
#[derive(Clone)]
pub struct Peer(Way);

#[derive(Clone)]
enum Way {
    Remote { pool: Arc<Inner>, target: Target },
    Local { handler: Arc<dyn Handler>, caller: Arc<Caller> },
}

impl Peer {
    pub(super) fn remote(pool: Arc<Inner>, target: Target) -> Peer {
        Peer(Way::Remote { pool, target })
    }

    /// This process as its own peer: calls go straight to the handler, which sees `caller` as who
    /// asks. Nothing is encoded; the timeout holds. Dropping a call drops the handler's future.
    pub fn local(handler: Arc<dyn Handler>, caller: Arc<Caller>) -> Peer {
        Peer(Way::Local { handler, caller })
    }

    /// Sends a request. Pieces of a snapshot for a node go over a link of their own, all else over one
    /// link, in order. The request is in the queue, behind all earlier ones, when this returns; the
    /// future resolves with the reply. Dropping it gives the call up. To be awaited inside a tokio
    /// runtime.
    ///
    /// # Errors
    /// - `Unavailable`: it was not sent: there is no link, or none came up in time. After a failed
    ///   dial, calls fail at once for 50 ms, doubling to 1 s, with the error of that dial, which can
    ///   also be `WrongCluster` or `Unsupported`.
    /// - `Timeout`: it was sent, and the time was up or the link lost before the answer.
    /// - `Overloaded`: too much is waiting to be sent or answered, here or there.
    /// - `TooLarge`: it is above `limits::MESSAGE_BYTES`.
    /// - `Closed`: the pool is closed.
    /// - Whatever the other side answers.
    pub fn call(
        &self,
        request: request::Body,
        timeout: Duration,
    ) -> impl Future<Output = Result<reply::Body>> + Send + 'static + use<> {
        // No async block around them: it would hold each of them twice.
        match &self.0 {
            Way::Local { handler, caller } => {
                Either::Left(answer(handler.as_ref(), caller, request, timeout))
            }
            Way::Remote { pool, target } => {
                let priority = describe(&request).priority;
                let relay = self.relay().filter(|_| priority != Priority::Ping);
                let started = match relay {
                    None => pool
                        .link(&target.carrying(priority))
                        .and_then(|link| link.start(request, timeout)),
                    Some((via, to)) => pool
                        .link(&Target::Node(via).carrying(priority))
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
            Way::Local { handler, .. } => handler.time(),
            Way::Remote { pool, .. } => Some(pool.time.clone()),
        }
    }

    /// Whether there is a live link.
    pub fn connected(&self) -> bool {
        self.caller().is_some()
    }

    /// Whether the link was lost or could not be opened, and has not come back.
    pub fn is_down(&self) -> bool {
        matches!(&self.0, Way::Remote { pool, target } if pool.slots.lock().is_down(target))
    }

    /// When the last packet arrived over any open link.
    pub fn last_received(&self) -> Option<Instant> {
        let Way::Remote { pool, target } = &self.0 else { return None };
        let links = pool.slots.lock().open(target);
        links.iter().filter_map(|link| link.last_received()).max()
    }

    /// Whether calls go through another node, because the link is down.
    pub fn is_relayed(&self) -> bool {
        self.relay().is_some()
    }

    /// The relay and the destination.
    fn relay(&self) -> Option<(NodeId, NodeId)> {
        let Way::Remote { pool, target: Target::Node(node) } = &self.0 else { return None };
        Some((pool.slots.lock().relay_for(*node)?, *node))
    }

    /// Who is on the other side of the live link, if there is one.
    pub fn caller(&self) -> Option<Arc<Caller>> {
        match &self.0 {
            Way::Local { caller, .. } => Some(Arc::clone(caller)),
            Way::Remote { pool, target } => pool.current(target)?.caller(),
        }
    }

    /// Sees to it that there is a live link soon, unless dialing has failed just now. Waits for nothing.
    pub fn dial(&self) {
        if let Way::Remote { pool, target } = &self.0 {
            // Whoever calls over it is told what went wrong.
            drop(pool.link(target));
        }
    }

    /// Waits for a live link, dialing if need be; says who is on the other side.
    ///
    /// # Errors
    /// `Unavailable` if none comes up in time, or why the dial failed: see [`Peer::call`].
    pub async fn connect(&self, timeout: Duration) -> Result<Arc<Caller>> {
        match &self.0 {
            Way::Local { caller, .. } => Ok(Arc::clone(caller)),
            Way::Remote { pool, target } => pool.link(target)?.opened(timeout).await,
        }
    }
}
