//! Marks an archive that a deploy has replaced or removed, so that no instance recovers its old state by mistake.

use std::time::Duration;

use kvcore_archive::{Archive, Standing};
use kvcore_types::{Error, Kind};

use crate::context::Core;
use crate::lifecycle::waiting::warn_of_risk;

const TIMEOUT: Duration = Duration::from_secs(3);

/// For a drained node that closes: marks its archive if no member with data has it.
pub(in crate::lifecycle) async fn mark_if_abandoned(core: &Core) {
    let Core { cluster, options, .. } = core;
    let Some(location) = &options.archive.location else { return };
    let state = cluster.state();
    let mut holders = state.members.keys().filter(|node| state.holds(**node));
    if !holders.all(|node| cluster.has_other_archive(*node)) {
        return;
    }
    let mark = async {
        let archive = Archive::open(location).await?;
        let name = options.cluster_name.as_deref().unwrap_or_default();
        match archive.standing(name, cluster.id).await? {
            Standing::Own(head) => archive.abandon(&head).await,
            _ => Ok(()),
        }
    };
    let timed_out = |_| Err(Error::new(Kind::Timeout, "it did not answer in time"));
    match tokio::time::timeout(TIMEOUT, Box::pin(mark)).await.unwrap_or_else(timed_out) {
        Ok(()) => {}
        // The location has never been this cluster's archive.
        Err(error) if matches!(error.kind(), Kind::WrongCluster | Kind::InvalidArgument) => {}
        Err(error) => {
            let message = "the cluster goes on without this node's archive, which could not be marked as out of date, so instances that start on it would recover an old state";
            warn_of_risk(format!("{message}: {error}")).await;
        }
    }
}
