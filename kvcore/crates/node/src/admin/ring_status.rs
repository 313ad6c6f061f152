//! Reports on replica placement, moves and rebalance plans. Nodes send them as JSON.

use kvcore_types::config::Tuning;
use kvcore_types::{Error, Kind, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Replica placement and moves in progress, as the responding node sees them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RingStatus {
    /// The epoch of the placement.
    pub epoch: u64,
    /// Partitions of the cluster.
    pub partitions: u16,
    /// Replicas of each partition, given enough nodes.
    pub replication_factor: u8,
    /// The members, ordered by id.
    pub nodes: Vec<NodeLoad>,
    /// The moves in progress, ordered by partition.
    pub moves: Vec<MoveStatus>,
    /// The rebalancing settings.
    pub tuning: Tuning,
}

/// One member and its load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeLoad {
    /// The member's id.
    pub id: String,
    /// Its advertised address.
    pub address: String,
    /// `up`; `leaving`; `down` if the responding node has no connection to it; `dead` once its
    /// replicas are being rebuilt on other nodes.
    pub state: String,
    /// Its relative share of the data.
    pub weight: f64,
    /// Its failure zone, if it has one.
    pub zone: Option<String>,
    /// Replicas placed on it.
    pub replicas: usize,
    /// Partitions that it leads. For an unreachable member, those that prefer it as leader.
    pub leaders: usize,
    /// Approximate bytes of state on its disk; 0 if it is unreachable.
    pub bytes: u64,
    /// Replicas that it would hold once the current members are balanced.
    pub target: usize,
}

/// A replica move in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveStatus {
    /// The partition.
    pub partition: u16,
    /// The source node; `None` if the move only adds a replica.
    pub from: Option<String>,
    /// The target node; `None` if the move only removes a replica.
    pub to: Option<String>,
    /// Approximate size of the partition in bytes; 0 if its leader is unknown.
    pub bytes: u64,
    /// Snapshot bytes sent so far. Stays 0 if the target catches up from the log.
    pub sent: u64,
}

/// A rebalance plan with its estimated duration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The placement epoch that the plan is based on.
    pub epoch: u64,
    /// The moves in starting order, excluding those in progress.
    pub moves: Vec<PlannedMove>,
    /// Total bytes to transfer.
    pub bytes: u64,
    /// Estimated duration at the configured move rate and concurrency.
    pub seconds: f64,
    /// Current and planned load of each node, including hypothetical ones, ordered by id.
    pub nodes: Vec<PlannedLoad>,
}

/// A planned replica move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    /// The partition.
    pub partition: u16,
    /// The source node; `None` if the move only adds a replica.
    pub from: Option<String>,
    /// The target node (`new-1` for the first [`Newcomer`]); `None` if the move only removes a
    /// replica.
    pub to: Option<String>,
    /// Approximate bytes to transfer.
    pub bytes: u64,
}

/// A node's replica count before and after a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedLoad {
    /// The node, `new-1` for the first hypothetical node.
    pub id: String,
    /// Current replicas, counting moves in progress as complete.
    pub now: usize,
    /// Replicas after the plan.
    pub then: usize,
}

/// A hypothetical new node to include in a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Newcomer {
    /// Its relative share of the data, 0.01 to 100. Default: 1.
    pub weight: f64,
    /// Its failure zone. Default: none.
    pub zone: Option<String>,
}

impl Default for Newcomer {
    fn default() -> Self {
        Newcomer { weight: 1.0, zone: None }
    }
}

/// Parses a JSON report from another node.
///
/// # Errors
/// `Unsupported` if it does not parse, which indicates a version mismatch.
pub fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| {
        Error::new(
            Kind::Unsupported,
            "cannot parse the node's report; check that the versions are compatible",
        )
        .because(error)
    })
}

/// Encodes a report as JSON.
///
/// # Errors
/// `Internal` if it cannot be encoded.
pub(crate) fn json<T: Serialize>(report: &T) -> Result<bytes::Bytes> {
    let json = serde_json::to_vec(report);
    json.map(Into::into).map_err(|error| Error::internal("cannot encode the report").because(error))
}
