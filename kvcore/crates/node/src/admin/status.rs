//! Builds a node's status report and member list from its local view.

use kvcore_raft::Voters;
use kvcore_state::metadata::Member;
use kvcore_types::PartitionId;
use serde::{Deserialize, Serialize};

use super::availability;
use super::ring_status::RingStatus;
use crate::context::{ClusterView, Disk};
use crate::host::Host;
use crate::planner::quorum::Group;

/// One node's view of itself and its cluster. Ids are in hexadecimal, as they are shown everywhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The node's id.
    pub node: String,
    /// The cluster's id.
    pub cluster: String,
    /// The node's advertised address.
    pub address: String,
    /// The library's version.
    pub version: String,
    /// The placement epoch on this node.
    pub epoch: u64,
    /// Partitions of the cluster. Splits add to them.
    pub partitions: u16,
    /// Replicas of each partition, given enough nodes.
    pub replication_factor: u8,
    /// Replicas this node holds.
    pub replicas: usize,
    /// Replicas on this node that lead their partition.
    pub leaders: usize,
    /// Partitions for which this node reaches no leader with a quorum.
    pub leaderless: usize,
    /// Replicas of this node that are missing, stopped or behind the commit index.
    pub lagging: usize,
    /// Replica moves in progress in the cluster.
    pub moves: usize,
    /// Partitions with fewer replicas than the cluster could give them.
    pub under_replicated: usize,
    /// Whether data is on disk.
    pub durable: bool,
    /// Corrupt replicas on this node. They stay stopped until they are replaced.
    #[serde(default)]
    pub damaged: usize,
    /// Whether the node's disk is full. If so, it rejects writes and transfers leadership.
    #[serde(default)]
    pub full: bool,
    /// Whether the node is leaving the cluster.
    #[serde(default)]
    pub leaving: bool,
    /// The last known leader of the metadata group.
    #[serde(default)]
    pub metadata_leader: Option<String>,
    /// Snapshot bytes received since the node started.
    #[serde(default)]
    pub snapshot_bytes_received: u64,
    /// Partitions led by this node that are in joint consensus, which needs quorums of both the old
    /// and the new voters.
    #[serde(default)]
    pub joint: usize,
    /// Learners in the partitions led by this node.
    #[serde(default)]
    pub learners: usize,
    /// Partitions for which this node cannot reach a quorum. They are unavailable until enough
    /// replicas return.
    #[serde(default)]
    pub stuck: Vec<u16>,
}

/// One member of the cluster, as the responding node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's id.
    pub id: String,
    /// Its advertised address.
    pub address: String,
    /// `up` if it is the responding node or connected to it, otherwise `down`; `leaving` while it
    /// leaves; `dead` once its replicas are being rebuilt on other nodes.
    pub state: String,
    /// Its relative share of the data.
    pub weight: f64,
    /// Its failure zone, if it has one.
    pub zone: Option<String>,
    /// Replicas placed on it.
    pub replicas: usize,
    /// Partitions that prefer it as their leader.
    pub leaders: usize,
}

/// The JSON reply to a `Describe` request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The node and its cluster.
    pub status: Status,
    /// The members.
    pub members: Vec<MemberStatus>,
    /// The ring, if requested.
    #[serde(default)]
    pub ring: Option<RingStatus>,
}

/// Describes a running node.
pub(crate) fn report(cluster: &ClusterView, host: &Host, disk: &Disk) -> Report {
    let state = cluster.state();
    let reachable = cluster.reachable();
    let replicas = host.replicas();
    let healthy = replicas.iter().filter(|replica| {
        let health = replica.group().health();
        health.running && health.caught_up && replica.group().votes()
    });
    let partitions = state.table.iter().map(|(partition, _)| partition);
    let hosted = partitions.filter(|partition| state.hosted(*partition, cluster.node).is_some());
    let routable = cluster.routable();
    let led = replicas.iter().filter(|replica| replica.group().leads());
    let led: Vec<Voters> = led.map(|replica| replica.group().voters()).collect();
    let stuck = |partition: &PartitionId| !Group::of(&state, *partition).has_quorum(&routable);

    let status = Status {
        node: cluster.node.to_string(),
        cluster: cluster.id.to_string(),
        address: cluster.address.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        epoch: state.epoch().0,
        partitions: state.table.layout.count(),
        replication_factor: state.scaling().replication_factor,
        replicas: replicas.len(),
        leaders: led.len(),
        leaderless: availability::leaderless(cluster, host).len(),
        lagging: hosted.count().saturating_sub(healthy.count()),
        moves: state.moves.len(),
        under_replicated: availability::under_replicated(&state).count(),
        durable: state.config.durable,
        damaged: host.corruption().all().len(),
        full: disk.is_full(),
        leaving: state.members.get(&cluster.node).is_some_and(|me| me.leaving),
        metadata_leader: cluster.metadata.group().leader().map(|(_, node)| node.to_string()),
        snapshot_bytes_received: disk.storage.staging().received(),
        joint: led.iter().filter(|group| group.joint).count(),
        learners: led.iter().map(|group| group.learners.len()).sum(),
        stuck: state.table.iter().map(|(id, _)| id).filter(stuck).map(|id| id.0).collect(),
    };
    // A spare that has just been promoted is dialling the others.
    let is_up = |node| {
        reachable.contains(&node) || (state.is_ephemeral(node) && cluster.pool.is_dialling(node))
    };
    let members = state.members.values().map(|member| MemberStatus {
        id: member.node.to_string(),
        address: member.address.clone(),
        state: member_state(member, is_up(member.node)).to_owned(),
        weight: f64::from(member.weight_milli) / 1000.0,
        zone: member.zone.clone(),
        replicas: state.table.replicas_on(member.node),
        leaders: state.table.leaders_on(member.node),
    });
    Report { status, members: members.collect(), ring: None }
}

/// The value of [`MemberStatus::state`].
pub(crate) fn member_state(member: &Member, reachable: bool) -> &'static str {
    match (reachable, member.leaving, member.dead) {
        (_, _, true) => "dead",
        (false, _, _) => "down",
        (true, true, _) => "leaving",
        (true, false, _) => "up",
    }
}
