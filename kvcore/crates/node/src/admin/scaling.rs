//! The report on partitions, their load and their splits. Nodes send it as JSON.

use kvcore_rpc::message;
use kvcore_state::metadata::State;
use kvcore_types::config::Scaling;
use kvcore_types::{PartitionId, Result};
use serde::{Deserialize, Serialize};

use super::ring_status::Plan;
use crate::context::Reports;
use crate::health::report::{Size, Sizes};
use crate::planner::{skew, split_policy};

/// A partition is hot if its share of requests exceeds its share of the token space by this factor.
const HOT_FACTOR: u64 = 2;

/// The partitions and their splits, as the responding node sees them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScalingStatus {
    /// The number of partitions that the cluster was created with.
    pub roots: u16,
    /// The settings.
    pub settings: Scaling,
    /// The partitions, in token order.
    pub partitions: Vec<PartitionStatus>,
    /// The splits in progress, followed by the pending ones.
    pub splits: Vec<SplitStatus>,
}

/// One partition and its load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitionStatus {
    /// Its number.
    pub partition: u16,
    /// Its root partition, which may be itself.
    pub root: u16,
    /// Its fraction of the token space.
    pub share: f64,
    /// Its leader; `None` if none has answered, and then its load is unknown.
    pub leader: Option<String>,
    /// The nodes with a replica.
    pub nodes: Vec<String>,
    /// Approximate stored bytes of one replica, without recent writes.
    pub bytes: u64,
    /// Operations per second at its leader, over about the last six seconds.
    pub requests_per_second: u64,
    /// Whether it gets at least 200 operations per second, and more than twice its share of the total.
    pub hot: bool,
}

/// A running or pending split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SplitStatus {
    /// The partition.
    pub partition: u16,
    /// Its two children.
    pub into: Vec<u16>,
    /// `waiting`, `copying`, or `finishing` once the children serve requests.
    pub stage: String,
    /// Why it has not started; `None` if it has, or is about to. A cancelled split restarts after 30 s.
    pub waiting_for: Option<String>,
    /// Approximate stored bytes of the partition.
    pub bytes: u64,
    /// Uncompressed bytes that its leader has copied.
    pub copied: u64,
}

/// A rebalance plan with the splits that it assumes.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ScalingPlan {
    /// The moves after the splits.
    #[serde(flatten)]
    pub plan: Plan,
    /// The splits that have not begun, parents before their children.
    pub splits: Vec<PlannedSplit>,
    /// Why repairs, moves or splits of the actual cluster do not begin now, one sentence each, the most serious first.
    pub blocked: Vec<String>,
}

impl ScalingPlan {
    /// Decodes the reply to a request for a plan.
    #[doc(hidden)]
    pub fn from_reply(planned: message::Planned) -> Result<ScalingPlan> {
        Ok(ScalingPlan {
            plan: crate::parse(&planned.json)?,
            splits: crate::parse(&planned.splits)?,
            blocked: planned.blocked,
        })
    }
}

/// A planned split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlannedSplit {
    /// The partition.
    pub partition: u16,
    /// Its two children.
    pub into: Vec<u16>,
    /// `requested`, `size`, or `nodes` for the number of nodes.
    pub reason: String,
    /// Approximate bytes that each of its nodes copies.
    pub bytes: u64,
}

pub(super) fn children(state: &State, partition: PartitionId) -> Vec<u16> {
    state.table.layout.children(partition).map(|child| child.0).into()
}

pub(super) fn report(state: &State, sizes: &Sizes, reports: &Reports) -> ScalingStatus {
    let layout = &state.table.layout;
    let size = |id: PartitionId| sizes.get(&id).copied().unwrap_or_default();
    let total: u64 = layout.leaves().map(|leaf| size(leaf).requests).sum();
    let partitions = state.table.iter().map(|(id, placed)| {
        let Size { bytes, requests, .. } = size(id);
        let divisor = layout.divisor(id);
        PartitionStatus {
            partition: id.0,
            root: layout.ancestry(id).last().unwrap_or(id).0,
            share: 1.0 / f64::from(divisor),
            leader: sizes.get(&id).map(|size| size.leader.to_string()),
            nodes: placed.replicas.iter().map(|replica| replica.node.to_string()).collect(),
            bytes,
            requests_per_second: requests,
            hot: requests >= skew::MIN_RATE && requests * u64::from(divisor) > HOT_FACTOR * total,
        }
    });
    let status = |id: PartitionId, stage: &str, waiting_for| SplitStatus {
        partition: id.0,
        into: children(state, id),
        stage: stage.into(),
        waiting_for,
        bytes: size(id).bytes,
        copied: size(id).copied,
    };
    let running = (state.scale.splits.iter())
        .map(|(id, split)| status(*id, if split.sealed { "finishing" } else { "copying" }, None));
    let waiting = split_policy::wanted(state, sizes).into_iter().map(|(id, _)| {
        let obstacle = split_policy::blocker(state, id, sizes.get(&id), reports);
        status(id, "waiting", obstacle.map(|(text, _)| text))
    });
    ScalingStatus {
        roots: layout.roots(),
        settings: state.scaling(),
        partitions: partitions.collect(),
        splits: running.chain(waiting).collect(),
    }
}
