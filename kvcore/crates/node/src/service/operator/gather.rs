//! Collects partial reports from all members, and records which nodes and partitions are missing.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use kvcore_rpc::message::operate::Action;
use kvcore_types::Result;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::query_member;
use crate::admin::ring_status::parse;
use crate::context::Core;

/// The fraction of the timeout that members get. The rest is for merging and replying.
const MEMBERS_SHARE: f32 = 0.85;
/// For how long, and at what interval, a report is collected again while leaders change.
const RETRY_PERIOD: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The nodes and partitions missing from a cluster-wide report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Coverage {
    /// Whether a node or a partition is missing.
    pub partial: bool,
    /// The ids of the members that did not answer in time.
    pub missing_nodes: Vec<String>,
    /// For a report on keys, the partitions for which not exactly one leader answered.
    pub missing_partitions: Vec<u16>,
}

/// Fails only if no member answers.
pub(super) async fn gather<T: DeserializeOwned>(
    core: &Core,
    action: Action,
    timeout: Duration,
) -> Result<(Vec<T>, Coverage)> {
    let members = Vec::from_iter(core.cluster.state().unreplaced().map(|member| member.node));
    let calls = members
        .iter()
        .map(|node| query_member(core, *node, action.clone(), timeout.mul_f32(MEMBERS_SHARE)));
    let mut parts = Vec::new();
    let mut coverage = Coverage::default();
    let mut failure = None;
    for (node, answer) in members.iter().zip(join_all(calls).await) {
        match answer.and_then(|json| parse(&json)) {
            Ok(part) => parts.push(part),
            Err(error) => {
                coverage.partial = true;
                coverage.missing_nodes.push(node.to_string());
                if failure.is_none() || *node == core.cluster.node {
                    failure = Some(error);
                }
            }
        }
    }
    failure.filter(|_| parts.is_empty()).map_or(Ok((parts, coverage)), Err)
}

/// As [`gather`], for an answer from the partitions' leaders. `covered` returns the partitions of a part.
///
/// During a leadership transfer, zero or two members may report a partition although all are up. It then retries.
pub(super) async fn gather_from_leaders<T: DeserializeOwned>(
    core: &Core,
    action: Action,
    timeout: Duration,
    covered: fn(&T) -> &[u16],
) -> Result<(Vec<T>, Coverage)> {
    let started = Instant::now();
    loop {
        let left = timeout.saturating_sub(started.elapsed());
        let (parts, mut coverage) = gather(core, action.clone(), left).await?;
        coverage.check_partitions(core, parts.iter().flat_map(covered));
        let transient = coverage.partial && coverage.missing_nodes.is_empty();
        if !transient || started.elapsed() + RETRY_PAUSE >= RETRY_PERIOD.min(timeout / 3) {
            return Ok((parts, coverage));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

impl Coverage {
    /// Records the partitions that were not reported exactly once.
    fn check_partitions<'a>(&mut self, core: &Core, reported: impl Iterator<Item = &'a u16>) {
        let mut missing =
            BTreeSet::from_iter(core.cluster.state().table.iter().map(|(id, _)| id.0));
        let extra = Vec::from_iter(reported.filter(|partition| !missing.remove(partition)));
        missing.extend(extra);
        self.partial |= !missing.is_empty();
        self.missing_partitions = missing.into_iter().collect();
    }
}
