//! Converts a node's status report into the messages of `Cluster.GetStatus`.

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, MemberState};
use kvcore_types::ClusterId;

use crate::admin::status::{MemberStatus, Report};

pub(super) fn response(report: Report) -> message::GetStatusResponse {
    let status = report.status;
    let cluster = u128::from_str_radix(&status.cluster, 16).ok().map(ClusterId);
    let node = message::NodeStatus {
        id: id(&status.node),
        cluster: convert::cluster_bytes(cluster),
        address: status.address,
        version: status.version,
        epoch: status.epoch,
        partitions: status.partitions.into(),
        replication_factor: status.replication_factor.into(),
        replicas: count(status.replicas),
        leaders: count(status.leaders),
        leaderless: count(status.leaderless),
        lagging: count(status.lagging),
        moves: count(status.moves),
        under_replicated: count(status.under_replicated),
        damaged: count(status.damaged),
        durable: status.durable,
        full: status.full,
        leaving: status.leaving,
        metadata_leader: status.metadata_leader.as_deref().map_or(0, id),
        snapshot_bytes_received: status.snapshot_bytes_received,
        without_quorum: status.stuck.into_iter().map(u32::from).collect(),
    };
    let members = report.members.into_iter().map(member).collect();
    message::GetStatusResponse { node: Some(node), members }
}

fn member(member: MemberStatus) -> message::MemberStatus {
    let state = match member.state.as_str() {
        "up" => MemberState::Up,
        "down" => MemberState::Down,
        "leaving" => MemberState::Leaving,
        "dead" => MemberState::Dead,
        _ => MemberState::Unspecified,
    };
    message::MemberStatus {
        id: id(&member.id),
        address: member.address,
        state: state.into(),
        weight: member.weight,
        zone: member.zone.unwrap_or_default(),
        replicas: count(member.replicas),
        leaders: count(member.leaders),
    }
}

fn id(hex: &str) -> u64 {
    u64::from_str_radix(hex, 16).unwrap_or(0)
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
