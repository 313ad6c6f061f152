//! Owns a node for its host process.
//!
//! An ephemeral member is removed within seconds of becoming unreachable, although it may only be paused or cut off. It
//! then joins again under a new id, and the clients in its process carry on.

mod current;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kvcore_rpc::{Peer, answering_probes};
use kvcore_runtime::{Restarts, blocking};
use kvcore_types::config::NodeConfig;
use kvcore_types::{Environment, Error, Result};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

pub use self::current::Current;
use super::drain::{self, DirectoryRequests, Drain};
use super::running::{Node, Slot, local_caller};
use super::{archive, rebuild};
use crate::context::{ClusterView, Departed, Departure};
use crate::storage::drain_file::DrainStatus;
use crate::storage::network::with_recorded_settings;

/// The pause after a failed attempt, and how long a close waits for the last report of a drain.
const RETRY: Duration = Duration::from_secs(1);

/// A node, and the task that restarts it.
#[derive(Default)]
pub struct Supervisor {
    node: Arc<Mutex<Slot>>,
    task: JoinSet<()>,
    /// Moves the node's replicas away before it stops.
    pub drain: Arc<Drain>,
    /// The task for the drain requests of other processes, and its signal to end.
    requests: Arc<Mutex<JoinSet<()>>>,
    stopped: watch::Sender<bool>,
    restarts: Restarts,
}

impl Supervisor {
    /// Starts the node, which may be that of a `shared` store. After a failure or a cancellation, call [`close`](Supervisor::close) too.
    pub fn start(
        &self,
        options: NodeConfig,
        env: Environment,
        shared: bool,
    ) -> BoxFuture<'static, Result<()>> {
        let slot = self.node.clone();
        let drain = self.drain.clone();
        let task = self.requests.clone();
        let stopped = self.stopped.subscribe();
        let restarts = self.restarts.clone();
        drain.configure(&options);
        Box::pin(async move {
            let given = options.clone();
            let prepared = drain.clone();
            if let Some(requests) = blocking(move || prepare_drain(given, prepared, shared)).await?
            {
                task.lock().await.spawn(requests.run(stopped, &restarts));
            }
            Node::start_in(&mut *slot.lock().await, options, env, &drain, &restarts).await
        })
    }

    /// Begins to watch the started node. `describe` gets it, and the handles that stay valid if it rejoins.
    pub async fn watch<T>(
        &mut self,
        describe: impl FnOnce(&Node, Arc<Current>, Peer, watch::Receiver<Option<Departure>>) -> T,
    ) -> Result<T> {
        let slot = self.node.lock().await;
        let node = slot.node.as_ref().ok_or_else(|| Error::internal("the node has not started"))?;
        let current = Arc::new(Current::new(node));
        if !node.core.options.ephemeral {
            return Ok(describe(node, current, node.peer(), node.departed()));
        }
        let (departed, receiver) = watch::channel(None);
        let rejoin = Rejoin {
            slot: self.node.clone(),
            current: current.clone(),
            drain: self.drain.clone(),
            restarts: self.restarts.clone(),
            departed,
            next: None,
        };
        self.task.spawn(self.restarts.supervise("rejoin", rejoin, |rejoin| Box::pin(rejoin.run())));
        let peer = Peer::local(current.clone(), local_caller(&node.core));
        Ok(describe(node, current, peer, receiver))
    }

    /// Stops the node. With `drain`, an ephemeral one first moves its replicas away, and a lone persistent one brings its
    /// archive up to date, for at most that long.
    ///
    /// # Errors
    /// As `drain::before_stop` and `Node::stop`.
    pub async fn close(mut self, drain: Option<Duration>) -> Result<()> {
        self.task.shutdown().await;
        let mut slot = self.node.lock().await;
        let mut drained = Ok(());
        // Without tasks it has not begun to serve.
        if let Some(limit) = drain
            && let Some(node) = &slot.node
            && !node.tasks.is_empty()
        {
            if node.core.options.ephemeral {
                node.handlers.0.set_ready(false, false);
                drained = Box::pin(drain::before_stop(&node.core, &self.drain, limit)).await;
            } else {
                Box::pin(archive::flush(&node.core, limit)).await;
            }
        }
        // Before the directory is released, so that this cannot overwrite the report of its next node.
        self.stopped.send_replace(true);
        drop(tokio::time::timeout(RETRY, self.requests.lock().await.join_next()).await);
        let stopped = slot.stop().await;
        drained.and(stopped)
    }
}

/// Lets an ephemeral node be drained from the beginning of its start. Blocks.
fn prepare_drain(
    options: NodeConfig,
    drain: Arc<Drain>,
    shared: bool,
) -> Result<Option<DirectoryRequests>> {
    let options = with_recorded_settings(options)?;
    if !options.ephemeral {
        return Ok(None);
    }
    drain.configure(&options);
    let dir = options.data_dir.as_deref();
    drain.set_status(DrainStatus::at_start(dir));
    dir.map(|dir| DirectoryRequests::open(dir, drain, shared)).transpose()
}

/// Restarts the node after each unrequested removal.
struct Rejoin {
    slot: Arc<Mutex<Slot>>,
    current: Arc<Current>,
    drain: Arc<Drain>,
    restarts: Restarts,
    departed: Departed,
    /// What the node is to start with, from its removal until it has joined again.
    next: Option<(NodeConfig, Environment)>,
}

impl Rejoin {
    async fn run(&mut self) {
        let Rejoin { slot, current, drain, restarts, departed, next } = self;
        let mut slot = slot.lock().await;
        loop {
            if let Some((options, env)) = &*next {
                if let Err(error) = slot.stop().await {
                    tracing::warn!(%error, "the removed node did not stop cleanly");
                }
                // An instance that is about to end must not found the next cluster.
                let stopping = async {
                    while options.former.is_none() && drain.time_left().is_some() {
                        tokio::time::sleep(RETRY).await;
                    }
                };
                let http = options.http_listen.as_ref().and_then(|text| text.parse().ok());
                answering_probes(http, stopping).await;
                while let Err(error) =
                    Node::start_in(&mut slot, options.clone(), env.clone(), drain, restarts).await
                {
                    tracing::error!(%error, "cannot join the cluster again; will retry");
                    tokio::time::sleep(RETRY).await;
                }
                *next = None;
            }
            let Some(node) = &slot.node else { return };
            let cluster = &node.core.cluster;
            let mut ended = node.departed();
            let mut requested = false;
            current.set(node);
            tokio::select! {
                biased;
                () = follow_leave(cluster, &mut requested) => {}
                _ = ended.wait_for(Option::is_some) => {}
            }
            let departure = ended.borrow().clone();
            if requested || !matches!(departure, Some(Departure::Removed)) {
                departed.send_replace(departure);
                return;
            }
            let obsolete =
                cluster.process.archive.as_ref().is_some_and(|archive| archive.get().is_obsolete);
            let mut options = NodeConfig::clone(&node.core.options);
            options.former = (!obsolete).then(|| (cluster.id, rebuild::peers(cluster)));
            options.listen = node.listen.to_string();
            options.http_listen = node.http.map(|address| address.to_string());
            *next = Some((options, node.core.env.clone()));
        }
    }
}

/// Tracks in `requested` whether the node was told to leave when it was last a member.
async fn follow_leave(cluster: &ClusterView, requested: &mut bool) {
    let mut watch = cluster.metadata.watch();
    loop {
        let state = watch.borrow_and_update().clone();
        if state.members.contains_key(&cluster.node) {
            *requested = cluster.is_told_to_leave(&state);
        }
        if watch.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "supervisor_test.rs"]
mod tests;
