//! A node's part in the archive. ADR 0036 describes the protocol.
//!
//! - `writer` copies the cluster to the archive, on the metadata leader. `rounds` writes its records, and `uploads` their keys.
//! - `requests` asks it for a record, on any member.
//! - `watcher` finds out on the other members whether the cluster was superseded, and gives up one that has no data left.
//! - `recovery` claims the archive for a new cluster. `silence` decides for both that the old cluster has ended.
//! - `lease` lets a member serve after a final record, and `stranded` ends a cluster that loses a quorum after one.
//! - `lone_stop` is the stop of a cluster at the previous release's feature level.
//! - `abandonment` marks an archive that the cluster no longer uses.
//! - `files` has what a start checks, and the marks that a node leaves in its directory.

mod abandonment;
mod files;
mod lease;
mod lone_stop;
mod recovery;
mod requests;
mod rounds;
mod silence;
mod stranded;
mod uploads;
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

pub(super) use self::abandonment::mark_if_abandoned;
pub(super) use self::files::{
    claim_before_serving, has_ended, resume, save_changes, show_progress, standing_at_start,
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
        end = stranded::run(&member).boxed() => end,
        never = requests::run(&member).boxed() => match never {},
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
            state.set_usual_upload(Duration::ZERO);
            Box::pin(watcher.step(member)).await
        };
        match result {
            Ok(Some(end)) => return end,
            Ok(None) => core.host.pause(PERIOD).await,
            Err(error) => {
                member.report(Some(&error)).await;
                tokio::time::sleep(RETRY).await;
                let next = Instant::now() + SLOW_RETRY;
                while member.has_lasting_failure()
                    && !member.is_stopping()
                    && !state.may_be_final()
                    && Instant::now() < next
                {
                    tokio::time::sleep(PERIOD).await;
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

async fn warn_of_damage(damage: Error) {
    warn_of_risk(format!("a new base is written, because {damage}")).await;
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
                self.state.note_stop(head.stop());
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

    /// Whether a final record is wanted.
    fn is_stopping(&self) -> bool {
        let cluster = &self.core.cluster;
        cluster.state().stop.is_active() || cluster.process.drain_state().phase.is_saving()
    }

    /// Whether a drain or a reply may be waiting for the writer.
    fn is_record_awaited(&self) -> bool {
        self.is_stopping() || self.state.may_be_final()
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
            let effect = match self.state.may_be_final() {
                true => "calls wait for it because the cluster is stopping",
                false => "the node keeps serving",
            };
            warn_of_risk(format!("the archive is not being updated, and {effect}: {error}")).await;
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
