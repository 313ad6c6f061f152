//! A node's part in the archive. ADR 0036 describes the protocol.
//!
//! - `writer` copies the cluster to the archive, on the metadata leader.
//! - `watcher` finds out on the other members whether the cluster was superseded, and gives up one that has no data left.
//! - `recovery` claims the archive for a new cluster. `silence` decides for both that the old cluster has ended.
//! - `lease` lets the last member serve after its final record.
//! - `files` has what a start checks, and the marks that a node leaves in its directory.

mod files;
mod lease;
mod recovery;
mod silence;
mod watcher;
mod writer;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::FutureExt;
use kvcore_archive::{Archive, Claim, Head, Standing};
use kvcore_runtime::blocking;
use kvcore_types::{Error, Result};
use tokio::time::Instant;

pub(super) use self::files::{
    claim_before_serving, has_ended, resume, show_progress, standing_at_start,
};
pub(super) use self::recovery::{Recovered, Recovery};
use self::watcher::Watcher;
use self::writer::Writer;
use super::waiting::warn_of_risk;
use crate::context::{ArchiveState, ClusterView, Core, Departure};
use crate::storage::directory;

const PERIOD: Duration = Duration::from_millis(500);
/// The pause after a failure, and the further one if that needs an operator and nothing waits for the archive.
const RETRY: Duration = Duration::from_secs(1);
const SLOW_RETRY: Duration = Duration::from_secs(10);
/// How often a failure that continues is reported again.
const REMINDER: Duration = Duration::from_secs(60);
/// How often a close checks whether the archive has its last writes.
const FLUSH_POLL: Duration = Duration::from_millis(5);

/// How the cluster has lost its archive to a successor.
enum End {
    /// After a final record.
    Complete(Error),
    /// The members with data may have later writes.
    Incomplete(Error),
}

/// What the writer and the watcher work with.
struct Member<'a> {
    core: &'a Core,
    state: &'a ArchiveState,
    archive: Archive,
    warned: parking_lot::Mutex<Option<Instant>>,
    is_marked_claimed: AtomicBool,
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
    let member = Member::new(&core, state, archive);
    let end = tokio::select! {
        end = write_or_watch(&member).boxed() => end,
        end = lease::renew(&member).boxed() => end,
    };
    member.stop(end).await;
}

async fn write_or_watch(member: &Member<'_>) -> End {
    let Member { core, state, .. } = member;
    let mut writer = Writer::default();
    let mut watcher = Watcher::new(member);
    loop {
        let deposed = async {
            while leads(&core.cluster) {
                core.cluster.pool.set_empty(!member.holds_data());
                core.host.pause(PERIOD).await;
            }
        };
        let result = if leads(&core.cluster) {
            tokio::select! {
                result = Box::pin(writer.run(member)) => result,
                () = deposed => Ok(None),
            }
        } else {
            state.set_retention_failure(None);
            Box::pin(watcher.step(member)).await
        };
        match result {
            Ok(Some(end)) => return end,
            Ok(None) => core.host.pause(PERIOD).await,
            Err(error) => {
                member.report(Some(&error)).await;
                tokio::time::sleep(RETRY).await;
                if member.has_lasting_failure() {
                    let mut progress = state.progress.subscribe();
                    let awaited = progress.wait_for(|progress| progress.is_synchronous()).map(drop);
                    drop(tokio::time::timeout(SLOW_RETRY, awaited).await);
                }
            }
        }
    }
}

/// Before the only member of a persistent cluster closes: waits until the archive has its last writes. They are on its
/// disk in any case, so a failure is a warning.
pub(super) async fn flush(core: &Core, limit: Duration) {
    let Some(state) = &core.cluster.process.archive else { return };
    if core.cluster.state().members.len() > 1 || core.departed.borrow().is_some() {
        return;
    }
    let turn = state.request_round();
    let deadline = Instant::now() + core.options.drain_limit().min(limit);
    let cause = loop {
        if state.get().archived >= turn {
            return;
        }
        if let Some((cause, _)) = state.failure() {
            break cause;
        }
        if Instant::now() >= deadline {
            break "the upload did not end in time".into();
        }
        tokio::time::sleep(FLUSH_POLL).await;
    };
    warn_of_risk(format!(
        "the archive may lack the last writes until the store is opened again: {cause}"
    ))
    .await;
}

fn leads(cluster: &ClusterView) -> bool {
    let group = cluster.metadata.group();
    group.leads() && group.has_working_leader() && cluster.state().is_bootstrapped()
}

impl<'a> Member<'a> {
    fn new(core: &'a Core, state: &'a ArchiveState, archive: Archive) -> Member<'a> {
        Member {
            core,
            state,
            archive,
            warned: Default::default(),
            is_marked_claimed: Default::default(),
        }
    }

    fn name(&self) -> &str {
        self.core.options.cluster_name.as_deref().unwrap_or_default()
    }

    /// The head of the cluster's epoch, or `None` in an empty archive, unless the cluster has lost the archive.
    async fn head(&self) -> Result<ControlFlow<End, Option<Head>>> {
        Ok(match self.archive.standing(self.name(), self.core.cluster.id).await? {
            Standing::Empty => ControlFlow::Continue(None),
            Standing::Own(head) => {
                self.mark_claimed().await;
                ControlFlow::Continue(Some(*head))
            }
            Standing::Ended(cause) => ControlFlow::Break(End::Complete(cause)),
            Standing::Superseded(cause) => ControlFlow::Break(End::Incomplete(cause)),
        })
    }

    /// Whether the cluster has `join` addresses or several members.
    fn joins(&self) -> bool {
        !self.core.options.join.is_empty() || self.core.cluster.state().members.len() > 1
    }

    /// Claims an empty archive. Returns `None` if another node was first.
    async fn claim_first(&self) -> Result<Option<Head>> {
        let claim = Claim {
            name: self.name().into(),
            cluster: self.core.cluster.id.to_string(),
            joins: self.joins(),
            predecessor: None,
        };
        let head = self.archive.claim(None, claim, self.now_ms()).await?;
        if head.is_some() {
            tracing::info!(archive = self.archive.location(), "claimed the archive");
            self.mark_claimed().await;
        }
        Ok(head)
    }

    fn has_lasting_failure(&self) -> bool {
        self.state.failure().is_some_and(|(_, lasts)| lasts)
    }

    fn now_ms(&self) -> u64 {
        self.core.cluster.pool.time().now_ms()
    }

    /// A replica that is still being copied does not count.
    fn holds_data(&self) -> bool {
        let cluster = &self.core.cluster;
        let state = self.core.cluster.state();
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
        let lasting = is_new && self.has_lasting_failure();
        if lasting || self.warned.lock().is_none_or(|at| at.elapsed() >= REMINDER) {
            *self.warned.lock() = Some(Instant::now());
            warn_of_risk(format!(
                "the archive is not being updated, and the node keeps serving: {error}"
            ))
            .await;
        }
    }

    /// Stops a node whose cluster was superseded. An ephemeral one starts again as a new node, unless it may have writes that
    /// the successor lacks.
    async fn stop(&self, end: End) {
        let Core { options, disk, departed, .. } = self.core;
        let (cause, is_needed) = match end {
            End::Complete(cause) => (cause, false),
            End::Incomplete(cause) => (cause, self.holds_data()),
        };
        let storage = disk.storage.clone();
        let mark = move || storage.directory().map_or(Ok(()), directory::mark_obsolete);
        if options.ephemeral
            && !is_needed
            && disk.storage.failure().is_none()
            && blocking(mark).await.is_ok()
        {
            tracing::warn!(
                "the cluster has ended, and its successor needs nothing from this node; starting again as a new node, unless the instance is stopping"
            );
            self.state.update(|progress| progress.is_obsolete = true);
            departed.send_replace(Some(Departure::Removed));
            return;
        }
        departed.send_replace(Some(Departure::Damaged(cause.to_string())));
        warn_of_risk(cause.to_string()).await;
    }
}
