//! Partial network failures, checked while they last: a partition must serve through every node that has links to a
//! quorum of its replicas.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Kind, PartitionId};
use kvcore_types::Layout;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::clients::with_timeout;
use crate::machine::{self, Link};
use crate::nodes::NodeSlot;

/// How soon a partition must serve, with default timers.
pub const LIMIT: Duration = Duration::from_secs(5);

/// Cuts random links between the nodes of a healthy cluster, and checks the rule after `limit`.
pub fn check(seed: u64, slots: &[NodeSlot], limit: Duration) -> Result<(), String> {
    let mut random = SmallRng::seed_from_u64(!seed);
    let nodes: Vec<_> = slots.iter().filter_map(|slot| Some((slot.host(), slot.node()?))).collect();
    let client = nodes[0].1.client().map_err(|error| error.to_string())?;
    let status =
        client.scaling(CallOptions::default()).wait().map_err(|error| error.to_string())?;
    let mut layout = Layout::new(status.roots);
    status.partitions.iter().for_each(|placed| layout.add(PartitionId(placed.partition)));
    let key_of = |partition| {
        let mut keys = (0..).map(|nth| Bytes::from(format!("partial {nth}")));
        keys.find(|key| layout.holds(PartitionId(partition), key)).unwrap()
    };
    let share = random.random_range(0.2..0.7);
    let mut cut = BTreeSet::new();
    for (nth, (one, _)) in nodes.iter().enumerate() {
        for (other, _) in nodes[..nth].iter().filter(|_| random.random_bool(share)) {
            cut.extend([(*one, *other), (*other, *one)]);
        }
    }
    cut.iter().for_each(|(from, to)| machine::link(*from, *to, Link::cut()));
    tracing::info!(?cut, "links are cut");
    let timeout = Duration::from_millis(500);
    thread::sleep(limit - timeout);
    let mut calls = Vec::new();
    for (host, node) in &nodes {
        for holders in &status.partitions {
            let partition = holders.partition;
            let linked = nodes.iter().filter(|(other, node)| {
                holders.nodes.contains(&node.id().to_string()) && !cut.contains(&(*host, *other))
            });
            if linked.count() * 2 > holders.nodes.len() {
                let client = node.client().map_err(|error| error.to_string())?;
                // A failed condition goes through the log and changes nothing.
                let options = CallOptions { if_revision: Some(u64::MAX), ..with_timeout(timeout) };
                calls.push((host, partition, client.delete(key_of(partition), options), client));
            }
        }
    }
    for (host, partition, call, _client) in calls {
        let result = call.wait();
        if !result.as_ref().is_err_and(|error| error.kind() == Kind::Conflict) {
            return Err(format!(
                "partition {partition} does not serve through host {host} with {cut:?} cut: {result:?}"
            ));
        }
    }
    machine::heal_links();
    Ok(())
}
