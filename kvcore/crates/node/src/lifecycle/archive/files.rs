//! What a start checks and records in its directory for the archive.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_archive::{Archive, Standing};
use kvcore_runtime::blocking;
use kvcore_state::partition::Replica;
use kvcore_types::config::NodeConfig;
use kvcore_types::{ClusterId, Kind, Result};
use tokio::time::Instant;

use super::{End, Member, RETRY, lone_stop};
use crate::context::Core;
use crate::lifecycle::waiting::Waiting;
use crate::saved_changes;
use crate::storage::directory;

/// An outage of the archive delays a restart by this long.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a start that may be recovering shows that in its directory.
const MARK_INTERVAL: Duration = Duration::from_secs(2);

/// Runs beside a first start, whose timeout does not count the time for a recovery.
pub(in crate::lifecycle) async fn show_progress(
    options: &NodeConfig,
    dir: Option<&Path>,
) -> Infallible {
    let Some(dir) = dir.filter(|_| options.archive.location.is_some()) else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(MARK_INTERVAL).await;
        let dir = dir.to_owned();
        drop(blocking(move || directory::mark_recovering(&dir)).await);
    }
}

/// What the archive is to a cluster; `None` if there is no archive, or it gives no answer.
pub(in crate::lifecycle) async fn standing_at_start(
    options: &NodeConfig,
    cluster: ClusterId,
) -> Option<Standing> {
    let (location, name) = options.archive.location.as_ref().zip(options.cluster_name.as_ref())?;
    let standing = async { Archive::open(location).await?.standing(name, cluster).await };
    tokio::time::timeout(START_TIMEOUT, Box::pin(standing)).await.ok()?.ok()
}

/// Whether an ephemeral node should give up rejoining a cluster, because that has stopped or has a successor.
pub(in crate::lifecycle) async fn has_ended(options: &NodeConfig, cluster: ClusterId) -> bool {
    if !options.recovers() {
        return false;
    }
    match standing_at_start(options, cluster).await {
        Some(Standing::Own(head)) => head.is_final(),
        Some(Standing::Ended(_) | Standing::Superseded(_)) => true,
        Some(Standing::Empty) | None => false,
    }
}

/// Keeps a store that was created without the archive, as by a script, from taking the place of the archive's data. The only
/// member of a cluster serves only after its directory has been found to own the archive once.
///
/// # Errors
/// `WrongCluster` if the archive is another cluster's; its failure, if that lasts or has not passed by the deadline.
pub(in crate::lifecycle) async fn claim_before_serving(
    core: &Core,
    waiting: &Waiting,
    deadline: Instant,
) -> Result<()> {
    let Some((location, state)) =
        core.options.archive.location.as_ref().zip(core.cluster.process.archive.as_ref())
    else {
        return Ok(());
    };
    let storage = core.disk.storage.clone();
    let is_marked = move || storage.directory().map_or(Ok(true), directory::is_marked_claimed);
    if core.cluster.state().members.len() > 1 || blocking(is_marked).await? {
        return Ok(());
    }
    waiting.set("the archive to answer");
    let member = Member::new(core, state, Archive::open(location).await?);
    loop {
        let error = match member.owns_archive().await {
            Ok(true) => return Ok(()),
            Ok(false) => continue,
            Err(error) => error,
        };
        if error.kind() != Kind::Unavailable || Instant::now() + RETRY >= deadline {
            return Err(error);
        }
        waiting.set(format_args!("the archive: {error}"));
        tokio::time::sleep(RETRY).await;
    }
}

/// Makes replies wait for the archive if its last record may be final. `final_stop` is the number of the stop that the start
/// has found there. Call it before the node serves.
pub(in crate::lifecycle) async fn resume(core: &Core, final_stop: Option<u64>) -> Result<()> {
    if let Some((state, number)) = core.cluster.process.archive.as_ref().zip(final_stop) {
        // The replicas lack it if their directory is an older copy.
        state.signal.raise(number);
        state.note_stop(number);
    }
    lone_stop::resume(core).await
}

/// Keeps the changed keys of replicas that have stopped for the next start. Without them, that start only causes a base.
pub(in crate::lifecycle) async fn save_changes(core: &Core, replicas: Vec<Arc<Replica>>) {
    let storage = core.disk.storage.clone();
    let cluster = core.cluster.id;
    let save = move || {
        let mut all = saved_changes::ByReplica::new();
        for replica in replicas {
            all.extend(replica.save_changes().map(|changes| (replica.id(), changes)));
        }
        storage.check_in_place()?;
        storage.directory().map_or(Ok(()), |dir| saved_changes::save(dir, cluster, &all))
    };
    if core.cluster.process.archive.is_some()
        && let Err(error) = blocking(save).await
    {
        tracing::debug!(%error, "cannot save the keys that the archive lacks");
    }
}

impl Member<'_> {
    /// Claims the archive if it is empty. Returns false if another node was first.
    async fn owns_archive(&self) -> Result<bool> {
        match self.head().await? {
            ControlFlow::Continue(Some(_)) => Ok(true),
            ControlFlow::Continue(None) => Ok(self.claim_first().await?.is_some()),
            ControlFlow::Break(End::Complete(cause) | End::Incomplete(cause)) => Err(cause),
        }
    }

    /// Records that the cluster owns the archive. After a failure, the next start only asks the archive again.
    pub(super) async fn mark_claimed(&self) {
        if !self.is_marked_claimed.swap(true, Ordering::Relaxed) {
            let storage = self.core.disk.storage.clone();
            let mark = move || {
                storage.check_in_place()?;
                storage.directory().map_or(Ok(()), directory::mark_claimed)
            };
            drop(blocking(mark).await);
        }
    }
}
