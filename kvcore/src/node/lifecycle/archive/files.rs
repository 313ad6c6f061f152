//! What a start checks and records in its directory for the archive.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use super::Member;
use crate::archive::{Archive, Standing};
use crate::node::context::Core;
use crate::node::storage::directory;
use crate::raft::blocking;
use crate::types::config::NodeOptions;
use crate::types::{ClusterId, Error, Result};

/// An outage of the archive delays a restart by this long.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a start that may be recovering shows that in its directory.
const MARK_INTERVAL: Duration = Duration::from_secs(2);

/// Runs beside a first start, whose timeout does not count the time for a recovery.
pub(in crate::node::lifecycle) async fn show_progress(
    options: &NodeOptions,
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

/// The reason, if the archive is known to have been taken over from a cluster.
pub(in crate::node::lifecycle) async fn superseded(
    options: &NodeOptions,
    cluster: ClusterId,
) -> Option<Error> {
    let (location, name) = options.archive.location.as_ref().zip(options.cluster_name.as_ref())?;
    let standing = async { Archive::open(location).await?.standing(name, cluster).await };
    match tokio::time::timeout(START_TIMEOUT, Box::pin(standing)).await {
        Ok(Ok(Standing::Superseded(cause))) => Some(cause),
        _ => None,
    }
}

/// Makes writes wait for the archive if an earlier run may have left a final record. Call it before the node serves.
pub(in crate::node::lifecycle) async fn resume(core: &Core) -> Result<()> {
    let storage = core.disk.storage.clone();
    if let Some(state) = &core.cluster.process.archive
        && blocking(move || storage.directory().map_or(Ok(false), directory::is_marked_final))
            .await?
    {
        // The drain ends this unless it continues, as on the next host of a shared store.
        state.update(|it| (it.may_be_final, it.wants_final) = (true, core.options.ephemeral));
    }
    Ok(())
}

impl Member<'_> {
    /// Durably records whether the archive's last record may be final: before one is written, and after another follows it.
    pub(super) async fn set_may_be_final(&self, may_be_final: bool) -> Result<()> {
        if self.state.get().may_be_final == may_be_final {
            return Ok(());
        }
        let storage = self.core.disk.storage.clone();
        blocking(move || {
            storage.directory().map_or(Ok(()), |dir| directory::mark_final(dir, may_be_final))
        })
        .await?;
        self.state.update(|it| (it.may_be_final, it.is_final) = (may_be_final, false));
        Ok(())
    }
}
