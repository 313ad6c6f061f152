//! Handles [incarnations](kvcore_rpc::Incarnations): the node stores those of its peers, and stops when
//! peers reject its own.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_rpc::{PeerRecord, Pool, Rejection};
use kvcore_runtime::blocking;
use kvcore_runtime::os::replace_file;
use kvcore_state::metadata::Member;
use kvcore_types::{Environment, Kind, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::context::{ClusterView, Departed, Departure, Disk};
use crate::host::Host;
use crate::storage::Storage;
use crate::storage::directory::PEERS;

/// How often the file is written while it changes.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_millis(500);
/// How long a starting node waits for a member that does not answer.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a peer may keep its link to a crashed incarnation. Keepalive pings end it after 2 s.
const STALE_LINK: Duration = Duration::from_secs(6);

/// The contents of the file.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stored {
    peers: Vec<PeerRecord>,
    /// The id under which this directory was found to be an old copy. Its sequence may have caught up since.
    old_copy: Option<NodeId>,
}

impl Stored {
    /// Starts a new incarnation of the node.
    pub(crate) fn start(&self, node: NodeId, pool: &Pool, storage: &Storage, env: &Environment) {
        pool.incarnations().start(
            env.entropy.next_u64(),
            storage.log_sequence.load(Ordering::Acquire),
            &self.peers,
        );
        if self.old_copy == Some(node) {
            pool.incarnations().set_rejection(node, Some(Rejection::RolledBack));
        }
    }
}

/// Reads the file. Without it the node relies on what it sees from now on. Blocks.
pub(crate) fn load(dir: &Path) -> Stored {
    let stored = std::fs::read(dir.join(PEERS)).ok();
    stored.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// Stores the records if they differ from the file.
pub(crate) async fn save(cluster: &ClusterView, disk: &Disk) {
    let state = cluster.state();
    let storage = disk.storage.clone();
    let mut records = cluster
        .pool
        .incarnations()
        .records(|node| !state.is_bootstrapped() || state.members.contains_key(node));
    records.retain(|record| record.node != cluster.node);
    let old = cluster.pool.incarnations().rejection() == Some(Rejection::RolledBack);
    let records = Stored { peers: records, old_copy: old.then_some(cluster.node) };
    if records == Stored::default() {
        return;
    }
    let saved = blocking(move || {
        let Some(dir) = storage.directory().filter(|dir| load(dir) != records) else {
            return Ok(());
        };
        storage.check_in_place()?;
        let bytes = serde_json::to_vec(&records).map_err(std::io::Error::from)?;
        Ok(replace_file(&dir.join(PEERS), &bytes)?)
    });
    if let Err(error) = saved.await {
        tracing::debug!(%error, "peer records were not saved");
    }
}

/// Gives all reachable members the chance to reject this process before it serves or votes.
pub(crate) async fn announce(cluster: &ClusterView) -> Option<Rejection> {
    let state = cluster.state();
    let deadline = Instant::now() + STALE_LINK;
    loop {
        let others = state.members.values().filter(|member| member.node != cluster.node);
        let dropped =
            futures::future::join_all(others.map(|member| drops_link(cluster, member))).await;
        let rejection = cluster.pool.incarnations().rejection();
        let undecided =
            rejection.map_or(dropped.contains(&true), |why| why != Rejection::RolledBack);
        if !undecided || Instant::now() >= deadline {
            return rejection.filter(|why| *why != Rejection::Opening);
        }
        tokio::time::sleep(PERIOD / 10).await;
    }
}

/// Pings a member, and returns whether it closed the link instead. A peer that dialed rejects this process that way.
async fn drops_link(cluster: &ClusterView, member: &Member) -> bool {
    if cluster.pool.address(member.node).is_none() {
        cluster.pool.set_address(member.node, &member.address);
    }
    let peer = cluster.pool.node(member.node);
    let linked = peer.connected();
    let response = peer
        .call(kvcore_rpc::message::Ping::default().into(), cluster.timers.for_network(DIAL_TIMEOUT))
        .await;
    // Any answer, even a refusal to serve, shows that the peer has kept the link.
    if peer.connected() && !response.is_err_and(|error| error.kind() == Kind::Timeout) {
        cluster.pool.incarnations().set_rejection(member.node, None);
    }
    linked && !peer.connected()
}

/// Saves the records regularly, and stops the node if a member rejects it later. Runs until it is dropped.
pub(crate) async fn run(host: &Host, cluster: &ClusterView, disk: &Disk, departed: &Departed) {
    let saving = async {
        loop {
            host.pause(SAVE_INTERVAL).await;
            save(cluster, disk).await;
        }
    };
    let watching = async {
        // Counted in periods, so that a pause of this process does not count.
        let mut rejected = Duration::ZERO;
        loop {
            host.pause(PERIOD).await;
            match cluster.pool.incarnations().rejection() {
                None | Some(Rejection::Opening) => rejected = Duration::ZERO,
                // Longer than a starting duplicate waits, so that it is the one to stop.
                Some(Rejection::Duplicate) if rejected < 2 * STALE_LINK => rejected += PERIOD,
                Some(Rejection::RolledBack) => {
                    break format!(
                        "{}; restart the node to rebuild it",
                        Rejection::RolledBack.error()
                    );
                }
                Some(rejection) => break rejection.error().to_string(),
            }
        }
    };
    tokio::select! {
        () = saving => {}
        reason = watching => drop(departed.send_replace(Some(Departure::Damaged(reason)))),
    }
    save(cluster, disk).await;
}
