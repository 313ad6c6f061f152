//! Admits a node to the cluster, as a new member or in place of one that has lost its data.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, request};
use kvcore_state::metadata::{Change, NewMember};
use kvcore_types::config::{Founding, check_address};
use kvcore_types::level::SUPPORTED;
use kvcore_types::{Error, Kind, NodeId, Result};

use crate::context::ClusterView;
use crate::planner::admission;

/// Timeout of the liveness check on a member that would be replaced.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn members(cluster: &ClusterView) -> Vec<message::Member> {
    let state = cluster.state();
    let member = |member: &kvcore_state::metadata::Member| message::Member {
        node: member.node.0,
        address: member.address.clone(),
        zone: member.zone.clone().unwrap_or_default(),
        weight_milli: member.weight_milli,
        state: u32::from(member.leaving) + 2 * u32::from(member.dead),
    };
    state.members.values().map(member).collect()
}

pub(super) async fn admit(
    cluster: &ClusterView,
    join: message::Join,
    timeout: Duration,
) -> Result<message::Joined> {
    let state = cluster.state();
    if !state.is_bootstrapped() {
        return Err(Error::new(Kind::Unavailable, "the cluster is not bootstrapped yet"));
    }
    let archive = cluster.process.archive.as_ref();
    let has_archive = archive.is_some_and(|own| Some(own.id) == join.archive);
    // The new member would not wait for the archive.
    if cluster.stops_alone() || state.stop.is_active() && !has_archive {
        let message = "the cluster is stopping; its data returns from the archive once its members have exited";
        return Err(Error::new(Kind::Unavailable, message));
    }
    let node = convert::node_id(join.node)
        .ok_or_else(|| Error::invalid_argument("the join request has no node id"))?;
    check_address(&join.address)?;
    if join.supported_level < state.level.into() {
        return Err(Error::new(
            Kind::Unsupported,
            "the node is too old for the cluster's feature level; upgrade it",
        )
        .with("feature_level", state.level)
        .with("supported", join.supported_level));
    }
    let out_of_range = |_| Error::invalid_argument("setting out of range");
    let required = Founding {
        partitions: join.partitions.map(u16::try_from).transpose().map_err(out_of_range)?,
        replication_factor: join
            .replication_factor
            .map(u8::try_from)
            .transpose()
            .map_err(out_of_range)?,
        vnodes: join.vnodes,
    };
    state.check_settings(&required, join.durable)?;
    let replaces = predecessor(cluster, node, &join.address).await?;
    let member = NewMember {
        node,
        address: join.address.clone(),
        zone: (!join.zone.is_empty()).then(|| join.zone.clone()),
        weight_milli: join.weight_milli,
    };
    let level = state.level;
    let change = match join.ephemeral {
        true => Change::JoinEphemeral { member, replaces, level },
        false => Change::JoinAt { member, replaces, level },
    };
    let decision = cluster.propose(&change, timeout).await?;
    let kvcore_state::metadata::Decision::Joined { metadata } = decision else {
        return Err(Error::internal("unexpected reply type for a join request"));
    };
    tracing::info!(%node, address = join.address, "a node joined");
    let config = &state.config;
    // After a full stop, the level may not have been raised yet.
    let level = if cluster.pool.refuses_previous_release() { SUPPORTED } else { level };
    Ok(message::Joined {
        cluster: convert::cluster_bytes(Some(cluster.id)),
        metadata_replica: metadata.0,
        level: level.into(),
        members: members(cluster),
        settings: Some(message::ClusterSettings {
            partitions: u32::from(config.partitions),
            replication_factor: u32::from(config.replication_factor),
            vnodes: config.vnodes,
            durable: config.durable,
        }),
    })
}

/// The member that a joining node replaces: an unresponsive one with the same address.
async fn predecessor(cluster: &ClusterView, node: NodeId, address: &str) -> Result<Option<NodeId>> {
    let state = cluster.state();
    let known = state.members.values().find(|m| m.address == address && m.node != node);
    let Some(known) = known else { return Ok(None) };
    let alive = known.node == cluster.node || {
        let ping = request::Body::Ping(message::Ping::default());
        cluster.pool.node(known.node).call(ping, PING_TIMEOUT).await.is_ok()
    };
    if alive {
        return Err(Error::invalid_argument("the address belongs to another member")
            .with("address", address)
            .with("member", known.node));
    }
    // Replacement discards the member's replicas, but its disk may be missing only temporarily.
    let others = &cluster.reachable() - &[known.node].into();
    let checked = admission::check_partitions(&cluster.state(), known.node, &others);
    checked.map(|()| Some(known.node)).map_err(|error| error.into_kind(Kind::Unavailable))
}
