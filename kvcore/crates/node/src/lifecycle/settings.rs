//! Keeps the cluster metadata and the data directory in step with the settings that the node runs with.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kvcore_runtime::{blocking, os};
use kvcore_state::metadata::{Change, State};
use kvcore_types::config::NodeConfig;
use kvcore_types::{Error, NodeId, Result};

use crate::context::{ClusterView, Disk};
use crate::storage::network;

/// The timeout of the change, and the pause after it.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

/// Runs until it is dropped.
pub(super) async fn run(cluster: &ClusterView, disk: &Disk, options: &Arc<NodeConfig>) {
    let mut watch = cluster.metadata.watch();
    let mut recorded = None;
    let machine = os::kernel_id().unwrap_or(cluster.node.0);
    loop {
        let state = watch.borrow_and_update().clone();
        let alone = state.members.contains_key(&cluster.node).then_some(state.members.len() == 1);
        if let Some(alone) = alone.filter(|_| alone != recorded) {
            recorded = record(disk, options, alone).await.ok().map(|()| alone);
        }
        if let Some(change) = difference(cluster, options) {
            match cluster.propose(&change, PROPOSE_TIMEOUT).await {
                Ok(_) => {
                    let zone = options.zone.as_deref().unwrap_or("none");
                    let weight = options.weight;
                    let ephemeral = options.ephemeral;
                    let node = cluster.node;
                    let change =
                        format!("node {node}, zone {zone}, weight {weight}, ephemeral {ephemeral}");
                    tracing::info!(change, "the node's settings have taken effect");
                }
                Err(error) => tracing::debug!(%error, "the node's settings are not committed yet"),
            }
            tokio::time::sleep(PAUSE).await;
        } else if alone == Some(false) && state.machines.get(&cluster.node) != Some(&machine) {
            let change = Change::SetMachine { node: cluster.node, machine };
            if let Err(error) = cluster.propose(&change, PROPOSE_TIMEOUT).await {
                tracing::debug!(%error, "the node's machine is not recorded yet");
            }
            tokio::time::sleep(PAUSE).await;
        } else if watch.changed().await.is_err() {
            return;
        }
    }
}

async fn record(disk: &Disk, options: &Arc<NodeConfig>, alone: bool) -> Result<()> {
    let storage = disk.storage.clone();
    let options = options.clone();
    let recorded = blocking(move || {
        let Some(dir) = storage.directory() else { return Ok(()) };
        storage.check_in_place()?;
        // A command needs the secret and the archive of an instance, even of the only one.
        if alone && !options.has_peers {
            network::remove(dir)
        } else {
            network::save(dir, &options)
        }
    });
    recorded
        .await
        .inspect_err(|error| tracing::debug!(%error, "cannot record the network settings"))
}

/// The change that makes the metadata agree with the options, if it does not.
fn difference(cluster: &ClusterView, options: &NodeConfig) -> Option<Change> {
    let state = cluster.state();
    let node = cluster.node;
    let ephemeral = options.ephemeral;
    let member = state.members.get(&node)?;
    let weight_milli = options.weight_milli().ok()?;
    let zone = options.zone.clone().filter(|zone| !zone.is_empty());
    let same = (&member.zone, member.weight_milli, state.is_ephemeral(node))
        == (&zone, weight_milli, ephemeral);
    (!same).then_some(Change::Reconfigure { node, zone, weight_milli, ephemeral })
}

/// Refuses a plain `open` of a member's directory that has no recorded settings. Directories that were last opened
/// before 0.4.0 may lack them.
///
/// # Errors
/// `InvalidArgument` if the member would move to an address that the others cannot be expected to reach.
pub(super) fn check_plain_open(state: &State, node: NodeId, options: &NodeConfig) -> Result<()> {
    let plain =
        options.same_user_only && !options.has_network_settings() && options.former.is_none();
    let local = |address: &str| {
        address.parse().is_ok_and(|address: SocketAddr| address.ip() == Ipv4Addr::LOCALHOST)
    };
    match state.members.get(&node) {
        Some(me) if plain && state.members.len() > 1 && !local(&me.address) => {
            let cause = "the data directory belongs to a member of a cluster; open it with that member's listen address";
            Err(Error::invalid_argument(cause).with("member_address", &me.address))
        }
        _ => Ok(()),
    }
}
