//! Owns a node for its host process.
//!
//! An ephemeral member is removed within seconds of becoming unreachable, although it may only be paused or cut off. It
//! then joins again under a new id, and the clients in its process carry on.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use super::running::{Node, local_caller};
use super::{drain, rebuild};
use crate::metadata::Change;
use crate::node::admin::access;
use crate::node::context::{ClusterView, Departed, Departure};
use crate::node::service::dispatch::Handlers;
use crate::rpc::message::request;
use crate::rpc::{Answer, Caller, ClusterTime, Handler, Monitored, Peer};
use crate::types::config::NodeOptions;
use crate::types::{Environment, Error, NodeId, Result, level};

/// The pause after a failed attempt, and the timeout of a metadata change.
const RETRY: Duration = Duration::from_secs(1);

type Slot = Arc<Mutex<Option<Node>>>;

/// A node, and the task that restarts it.
#[derive(Default)]
pub(crate) struct Supervisor {
    node: Slot,
    task: JoinSet<()>,
    /// Held while the task stops a node, which must not be interrupted.
    stopping: Arc<Mutex<()>>,
}

/// The id and the handlers of the node's latest start.
pub(crate) struct Current(RwLock<(NodeId, Arc<Handlers>)>);

impl Current {
    pub(crate) fn id(&self) -> NodeId {
        self.0.read().0
    }

    pub(crate) fn metrics(&self) -> BoxFuture<'static, Result<String>> {
        self.0.read().1.metrics()
    }
}

impl Handler for Current {
    fn handle(&self, caller: &Arc<Caller>, request: request::Body, timeout: Duration) -> Answer {
        self.0.read().1.handle(caller, request, timeout)
    }

    fn time(&self) -> Option<ClusterTime> {
        self.0.read().1.time()
    }
}

impl Supervisor {
    /// Starts the node. After a failure or a cancellation, call [`close`](Supervisor::close) too.
    pub(crate) fn start(
        &self,
        options: NodeOptions,
        env: Environment,
    ) -> BoxFuture<'static, Result<()>> {
        let slot = self.node.clone();
        Box::pin(async move { Node::start_in(&mut *slot.lock().await, options, env).await })
    }

    /// Begins to watch the started node. `describe` gets it, and the handles that stay valid if it rejoins.
    pub(crate) async fn watch<T>(
        &mut self,
        describe: impl FnOnce(&Node, Arc<Current>, Peer, watch::Receiver<Option<Departure>>) -> T,
    ) -> Result<T> {
        let slot = self.node.lock().await;
        let node = slot.as_ref().ok_or_else(|| Error::internal("the node has not started"))?;
        let current = Arc::new(Current(RwLock::new((node.id(), node.handlers.0.clone()))));
        if !node.core.options.ephemeral {
            return Ok(describe(node, current, node.peer(), node.departed()));
        }
        let (departed, receiver) = watch::channel(None);
        let task = supervise(self.node.clone(), self.stopping.clone(), current.clone(), departed);
        self.task.spawn(Box::pin(task));
        let peer = Peer::local(current.clone(), local_caller(&node.core));
        Ok(describe(node, current, peer, receiver))
    }

    /// Stops the node. With `drain`, an ephemeral one first moves its replicas away, for at most that long.
    ///
    /// # Errors
    /// As [`Node::stop`].
    pub(crate) async fn close(mut self, drain: Option<Duration>) -> Result<()> {
        let _stopping = self.stopping.lock().await;
        self.task.shutdown().await;
        let Some(node) = self.node.lock().await.take() else { return Ok(()) };
        // Without tasks it has not begun to serve.
        if let Some(limit) = drain
            && node.core.options.ephemeral
            && !node.tasks.is_empty()
        {
            node.handlers.0.set_ready(false, false);
            Box::pin(drain::run(&node.core, limit)).await;
        }
        Box::pin(node.stop()).await
    }
}

/// Restarts the node after each unrequested removal.
async fn supervise(
    slot: Slot,
    stopping: Arc<Mutex<()>>,
    current: Arc<Current>,
    departed: Departed,
) {
    let mut slot = slot.lock().await;
    while let Some(node) = &*slot {
        let (cluster, mut ended, mut requested) = (&node.core.cluster, node.departed(), false);
        *current.0.write() = (node.id(), node.handlers.0.clone());
        tokio::select! {
            biased;
            () = follow_leave(cluster, &mut requested) => {}
            _ = ended.wait_for(Option::is_some) => {}
        }
        let departure = ended.borrow().clone();
        // Below that level only an operator removes a member.
        if requested
            || cluster.state().level < level::DEPLOYS
            || !matches!(departure, Some(Departure::Removed))
        {
            departed.send_replace(departure);
            return;
        }
        let (mut options, env) = (NodeOptions::clone(&node.core.options), node.core.env.clone());
        options.former = Some((cluster.id, rebuild::peers(cluster)));
        options.listen = node.listen.to_string();
        options.http_listen = node.http.map(|address| address.to_string());
        let uninterrupted = stopping.lock().await;
        if let Some(node) = slot.take()
            && let Err(error) = node.stop().await
        {
            tracing::warn!(%error, "the removed node did not stop cleanly");
        }
        drop(uninterrupted);
        while let Err(error) = Node::start_in(&mut slot, options.clone(), env.clone()).await {
            tracing::error!(%error, "cannot join the cluster again; will retry");
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// Cancels the leave of an unfinished drain, then tracks in `requested` whether a leave has been requested since.
async fn follow_leave(cluster: &ClusterView, requested: &mut bool) {
    let (node, mut watch) = (cluster.node, cluster.metadata.watch());
    // The last run may have ended before it learned that its leave was committed.
    while !cluster.process.first_start
        && (access::sync(cluster).await.is_err() || cluster.state().is_draining(node))
    {
        if cluster.state().is_draining(node)
            && let Err(error) = cluster.propose(&Change::CancelLeave { node }, RETRY).await
        {
            tracing::debug!(%error, "cannot cancel the leave yet");
        }
        tokio::time::sleep(RETRY / 10).await;
    }
    loop {
        *requested =
            watch.borrow_and_update().members.get(&node).map_or(*requested, |me| me.leaving);
        if watch.changed().await.is_err() {
            return;
        }
    }
}
