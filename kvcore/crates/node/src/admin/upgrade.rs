//! Reports and raises the cluster's feature level.
//!
//! Invariant: the level rises only after every member has locked older versions out of its data directory. No directory
//! is locked before all members have confirmed that they support the level. An interrupted finalization can be repeated.
//! A cluster below the previous release's level is finalized by `lifecycle::full_stop` instead.

use std::time::Duration;

use kvcore_rpc::message;
use kvcore_runtime::blocking;
use kvcore_state::metadata::{Change, State};
use kvcore_types::level::{FeatureLevel, SUPPORTED};
use kvcore_types::{Error, Kind, Result};
use serde::{Deserialize, Serialize};

use super::ring_status::json;
use crate::context::{ClusterView, Disk};

/// The feature level of a cluster, and the levels that its members support.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UpgradeStatus {
    /// The active level.
    pub level: u32,
    /// Every member, without dead ones that hold no replica.
    pub members: Vec<MemberLevel>,
}

/// One member in an [`UpgradeStatus`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberLevel {
    /// The member's id.
    pub id: String,
    /// Its address.
    pub address: String,
    /// The highest level that it supports; `None` if it did not answer.
    pub supported: Option<u32>,
}

impl UpgradeStatus {
    /// Checks the answer to a request to finalize. A node of an older version reports success at its own highest level.
    #[doc(hidden)]
    pub fn check_finalized(&self) -> Result<()> {
        match self.members.iter().filter_map(|member| member.supported).max() {
            Some(highest) if highest > self.level => {
                self.members.iter().try_for_each(|member| check_support(member, highest))
            }
            _ => Ok(()),
        }
    }
}

/// Answers an `Upgrade` request.
pub(crate) async fn run(
    cluster: &ClusterView,
    disk: &Disk,
    finalize: bool,
    timeout: Duration,
) -> Result<message::Upgraded> {
    let state = cluster.state();
    let pongs = cluster.ping_all(message::Ping::default()).await;
    let members = state.unreplaced().map(|member| MemberLevel {
        id: member.node.to_string(),
        address: member.address.clone(),
        supported: match member.node == cluster.node {
            true => Some(SUPPORTED.into()),
            false => pongs.get(&member.node).map(|pong| pong.supported_level),
        },
    });
    let mut status = UpgradeStatus { level: state.level.into(), members: members.collect() };
    if finalize && state.level < SUPPORTED {
        status.members.iter().try_for_each(|member| check_support(member, SUPPORTED.into()))?;
        raise(cluster, disk, &state, timeout).await?;
        status.level = SUPPORTED.into();
    }
    Ok(message::Upgraded { json: json(&status)? })
}

fn check_support(member: &MemberLevel, needed: u32) -> Result<()> {
    let error = match member.supported {
        Some(level) if level >= needed => return Ok(()),
        Some(_) => {
            Error::invalid_argument("a member runs an older version; upgrade it before finalizing")
        }
        None => Error::new(
            Kind::Unavailable,
            "a member does not answer; start or remove it before finalizing",
        ),
    };
    Err(error.with("node", &member.id).with("address", &member.address))
}

async fn raise(cluster: &ClusterView, disk: &Disk, state: &State, timeout: Duration) -> Result<()> {
    // Their directories cannot be locked, so they must not return.
    for member in state.members.values().filter(|member| state.is_replaced(member)) {
        cluster.propose(&Change::Remove { node: member.node }, timeout).await?;
        tracing::info!(node = %member.node, "removed a dead member without replicas");
    }
    let members: Vec<_> = state.unreplaced().map(|member| member.node).collect();
    let request = message::PrepareLevel { level: SUPPORTED.into() };
    let others = members.iter().filter(|node| **node != cluster.node);
    let prepared: Vec<_> =
        others.map(|node| cluster.pool.node(*node).call(request.into(), timeout)).collect();
    prepare(disk, SUPPORTED).await?;
    futures::future::try_join_all(prepared).await?;
    cluster.propose(&Change::Raise { level: SUPPORTED, members }, timeout).await?;
    tracing::info!(level = SUPPORTED, "upgrade finalized");
    Ok(())
}

/// Locks versions below that level out of this node's data directory.
pub(crate) async fn prepare(disk: &Disk, level: FeatureLevel) -> Result<()> {
    let storage = disk.storage.clone();
    blocking(move || storage.raise_level(level)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_reported_by_an_older_node_does_not_count_as_finalized() {
        let status = |supported: [u32; 2]| {
            let member = |level| MemberLevel {
                id: String::new(),
                address: String::new(),
                supported: Some(level),
            };
            UpgradeStatus { level: 3, members: supported.map(member).into() }
        };
        status([3, 3]).check_finalized().unwrap();
        assert_eq!(status([3, 4]).check_finalized().unwrap_err().kind(), Kind::InvalidArgument);
    }
}
