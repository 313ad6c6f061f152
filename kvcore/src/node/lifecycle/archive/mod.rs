//! A node's part in the archive. ADR 0036 describes the protocol.
//!
//! - `writer` copies the cluster to the archive, on the metadata leader.
//! - `watcher` finds out on the other members whether the cluster was superseded, and gives up one that has no data left.
//! - `recovery` claims the archive for a new cluster. `silence` decides for both that the old cluster has ended.
//! - `files` holds the marks that a node leaves in its directory.

mod files;
mod recovery;
mod silence;
mod watcher;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::Instant;

pub(super) use self::files::{resume, show_progress, superseded};
pub(super) use self::recovery::{Recovered, Recovery};
use self::watcher::Watcher;
use self::writer::Writer;
use super::waiting::warn_of_risk;
use crate::archive::{Archive, Standing};
use crate::node::context::{ArchiveState, ClusterView, Core, Departure};
use crate::node::storage::directory;
use crate::raft::blocking;
use crate::types::{Error, Result};

const PERIOD: Duration = Duration::from_millis(500);
/// The pause after a failure, and the further one if that needs an operator and nothing waits for the archive.
const RETRY: Duration = Duration::from_secs(1);
const SLOW_RETRY: Duration = Duration::from_secs(10);
/// How often a failure that continues is reported again.
const REMINDER: Duration = Duration::from_secs(60);

/// What the writer and the watcher work with.
struct Member<'a> {
    core: &'a Core,
    state: &'a ArchiveState,
    archive: Archive,
    warned: parking_lot::Mutex<Option<Instant>>,
}

/// Runs until it is dropped or the cluster is superseded, if the node has an archive.
pub(super) async fn run(core: Arc<Core>) {
    let (Some(location), Some(state)) =
        (&core.options.archive.location, &core.cluster.process.archive)
    else {
        return;
    };
    let archive = loop {
        match Archive::open(location).await {
            Ok(archive) => break archive,
            Err(error) if state.set_failure(Some(&error)) => {
                warn_of_risk(format!("the archive cannot be used: {error}")).await
            }
            Err(_) => {}
        }
        tokio::time::sleep(SLOW_RETRY).await;
    };
    let member = Member { core: &core, state, archive, warned: Default::default() };
    let (mut writer, mut watcher) = (Writer::default(), Watcher::new(&member));
    loop {
        let deposed = async {
            while leads(&core.cluster) {
                core.cluster.pool.set_empty(!member.holds_data());
                core.host.pause(PERIOD).await;
            }
        };
        let result = match leads(&core.cluster) {
            true => tokio::select! {
                result = Box::pin(writer.run(&member)) => result,
                () = deposed => Ok(None),
            },
            false => Box::pin(watcher.step(&member)).await,
        };
        match result {
            Ok(Some(superseded)) => return member.stop(superseded).await,
            Ok(None) => core.host.pause(PERIOD).await,
            Err(error) => {
                member.report(Some(&error)).await;
                tokio::time::sleep(RETRY).await;
                if state.status().lasting {
                    let mut progress = state.progress.subscribe();
                    let awaited = progress.wait_for(|it| it.is_synchronous()).map(drop);
                    drop(tokio::time::timeout(SLOW_RETRY, awaited).await);
                }
            }
        }
    }
}

fn leads(cluster: &ClusterView) -> bool {
    let group = cluster.metadata.group();
    group.leads() && group.has_working_leader() && cluster.state().is_bootstrapped()
}

impl Member<'_> {
    fn name(&self) -> &str {
        self.core.options.cluster_name.as_deref().unwrap_or_default()
    }

    async fn standing(&self) -> Result<Standing> {
        self.archive.standing(self.name(), self.core.cluster.id).await
    }

    fn now_ms(&self) -> u64 {
        self.core.cluster.pool.time().now_ms()
    }

    /// A replica that is still being copied does not count.
    fn holds_data(&self) -> bool {
        let (cluster, state) = (&self.core.cluster, self.core.cluster.state());
        state.table.iter().any(|(_, placed)| placed.replica_on(cluster.node).is_some())
            || self.core.host.replicas().iter().any(|replica| replica.group().votes())
    }

    /// Records the result of an access for `health`, and tells the user of a failure.
    async fn report(&self, error: Option<&Error>) {
        let is_new = self.state.set_failure(error);
        let Some(error) = error else {
            if is_new {
                tracing::info!("the archive works again");
            }
            return;
        };
        let lasting = is_new && self.state.status().lasting;
        if lasting || self.warned.lock().is_none_or(|at| at.elapsed() >= REMINDER) {
            *self.warned.lock() = Some(Instant::now());
            warn_of_risk(format!(
                "the archive is not being updated, and the node keeps serving: {error}"
            ))
            .await;
        }
    }

    /// Stops a node whose cluster was superseded. An ephemeral one without data starts again as a new node.
    async fn stop(&self, cause: Error) {
        let (Core { options, disk, departed, .. }, storage) =
            (self.core, self.core.disk.storage.clone());
        let mark = move || storage.directory().map_or(Ok(()), directory::mark_obsolete);
        if options.ephemeral
            && !self.holds_data()
            && disk.storage.failure().is_none()
            && blocking(mark).await.is_ok()
        {
            tracing::warn!(
                "the cluster has ended, and this node has none of its data; starting again as a new node"
            );
            self.state.update(|it| it.is_obsolete = true);
            departed.send_replace(Some(Departure::Removed));
            return;
        }
        departed.send_replace(Some(Departure::Damaged(cause.to_string())));
        warn_of_risk(cause.to_string()).await;
    }
}
