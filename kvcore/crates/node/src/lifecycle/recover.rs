//! Starts a node that `distkv recover` has halted again as a new one, once its cluster's epoch is closed.

use std::time::Duration;

use kvcore_archive::Archive;
use kvcore_types::{Error, Kind};

use super::waiting::warn_of_risk;
use crate::context::{Core, Departure};
use crate::service::operator::recover::{has_ended, survivor};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time for the command's reply to leave the node.
const REPLY_DELAY: Duration = Duration::from_millis(500);

/// Runs until it is dropped, or the node departs after a halt.
pub(super) async fn run(core: &Core) {
    let Core { cluster, options, departed, .. } = core;
    let halt = &cluster.process.halt;
    halt.begun().await;
    let Some(location) = &options.archive.location else { return };
    let archive = loop {
        match Archive::open(location).await {
            Ok(archive) => break archive,
            Err(error) => tracing::debug!(%error, "cannot open the archive"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    while !has_ended(core, &archive).await {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let _idle = halt.command.lock().await;
    tokio::time::sleep(REPLY_DELAY).await;
    let released = match halt.is_released() {
        true => Ok(()),
        false if cluster.state().holds(cluster.node) => {
            let message = "the cluster has ended before `distkv recover` saved this node's data, so the node has stopped; \
                           its files may hold later writes, which `distkv salvage` can save; delete its directory to join the new cluster";
            Err(archive.named(Error::new(Kind::WrongCluster, message)))
        }
        false => survivor::release(core).await,
    };
    if let Err(error) = released {
        departed.send_replace(Some(Departure::Damaged(error.to_string())));
        return warn_of_risk(error.to_string()).await;
    }
    tracing::warn!("`distkv recover` has ended the cluster; starting again as a new node");
    if let Some(archive) = &cluster.process.archive {
        archive.update(|progress| progress.is_obsolete = true);
    }
    departed.send_replace(Some(Departure::Removed));
}
