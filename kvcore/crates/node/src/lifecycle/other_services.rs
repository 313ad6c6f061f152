//! Uses cluster names to exclude the nodes of other services from those that `join` leads to.
//!
//! A cluster with another name is either behind a stale DNS record, or is this service's own after its name was mistyped or
//! changed. In the second case a new, empty cluster would pass the readiness probe and replace the old one. The two
//! differ in how many of the cluster's nodes the DNS name lists: a service's name lists them all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use itertools::Itertools;
use kvcore_rpc::{Pool, Probed};
use kvcore_types::config::NodeConfig;
use kvcore_types::{ClusterId, Error, Kind, NodeId, Result};

use super::contact::Contact;
use crate::context::ClusterView;

/// How long a restart waits for a member's name.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The nodes of one cluster that have answered.
#[derive(Default)]
struct Found<'a> {
    nodes: BTreeMap<NodeId, &'a Probed>,
    /// Whether an entry of `join` stands for just one of them.
    explicit: bool,
}

impl Found<'_> {
    fn is_named(&self) -> bool {
        self.nodes.values().any(|probed| probed.cluster_name.is_some())
    }

    fn check_name(&self, pool: &Pool) -> Result<()> {
        self.nodes.values().try_for_each(|probed| pool.check_name(probed))
    }

    fn size(&self) -> Option<usize> {
        self.nodes.values().filter_map(|probed| probed.cluster_size?.try_into().ok()).max()
    }

    fn is_minority(&self) -> bool {
        !self.explicit && self.size().is_some_and(|size| 2 * self.nodes.len() < size)
    }

    /// Whether the records that lead to this cluster are taken to be stale.
    fn is_stale(&self) -> bool {
        self.is_minority() || (!self.explicit && self.size() == Some(0))
    }
}

/// Removes the contacts of other services. Returns the reason why `node` must not create a cluster, if they give one.
pub(super) fn exclude(
    contacts: &mut Vec<Contact>,
    node: NodeId,
    pool: &Pool,
    options: &NodeConfig,
) -> Option<Error> {
    let mut clusters = BTreeMap::<ClusterId, Found<'_>>::new();
    let mut listed = false;
    let mut obstacle = None;
    for contact in contacts.iter() {
        let Ok(probed) = &contact.probe else { continue };
        listed |= contact.shares_name && probed.node == node;
        if let Some(cluster) = probed.cluster.filter(|_| probed.node != node) {
            let found = clusters.entry(cluster).or_default();
            found.nodes.insert(probed.node, probed);
            found.explicit |= !contact.shares_name;
        } else if !contact.shares_name {
            obstacle = obstacle.or(pool.check_name(probed).err());
        }
    }
    let own = pool.cluster().or(options.former.as_ref().map(|(cluster, _)| *cluster));
    let own_found = own.is_some_and(|id| listed || clusters.contains_key(&id));
    let named = pool.cluster_name().is_some();
    let matched =
        named && clusters.values().any(|found| found.is_named() && found.check_name(pool).is_ok());
    // Otherwise the name may be that of one member, or of a load balancer.
    let lists_service = options.bootstrap_expect.is_some_and(|nodes| nodes > 1);
    let mut excluded = BTreeSet::new();
    for (id, found) in &clusters {
        let one_named = own != Some(*id) && named != found.is_named();
        if let Err(error) = found.check_name(pool) {
            if !(listed && found.is_stale()) {
                let message = "join or peers leads to a cluster with another name, which a new cluster could replace; use its name, or remove its addresses from that setting and DNS";
                obstacle = Some(Error::new(Kind::WrongCluster, message).because(error));
            }
        } else if one_named && own.is_none() && lists_service && found.is_minority() {
            let message = "the name in join or peers lists less than half of a cluster, and only one side has a cluster_name; remove the stale record, or list every node";
            let addresses = found.nodes.values().map(|probed| &probed.address).join(",");
            obstacle = Some(Error::new(Kind::Unavailable, message).with("address", addresses));
        } else if !(one_named && (matched || (own_found && found.is_stale()))) {
            continue;
        }
        excluded.insert(*id);
    }
    let is_other = |probed: &Probed| {
        pool.check_name(probed).is_err() || probed.cluster.is_some_and(|id| excluded.contains(&id))
    };
    contacts.retain(|contact| !contact.probe.as_ref().is_ok_and(is_other));
    obstacle
}

/// Fails with `WrongCluster` if a node of this member's own cluster has another name.
pub(super) fn check_own_name<'a>(
    pool: &Pool,
    found: impl Iterator<Item = &'a Probed>,
) -> Result<()> {
    let mut members = found.filter(|probed| probed.cluster == pool.cluster());
    members.try_for_each(|probed| pool.check_name(probed)).map_err(|error| {
        let message = "the other members have another cluster_name; use theirs, or to rename the cluster, first restart each member without one";
        Error::new(Kind::WrongCluster, message).because(error)
    })
}

/// [`check_own_name`] at the members' known addresses, which `join` need not list.
pub(super) async fn check_members(cluster: &ClusterView) -> Result<()> {
    let state = cluster.state();
    let pool = &cluster.pool;
    let others = state.members.values().filter(|member| member.node != cluster.node);
    let probes =
        Vec::from_iter(others.map(|member| {
            tokio::time::timeout(PROBE_TIMEOUT, pool.identify(&member.address, None))
        }));
    let found = join_all(probes).await;
    check_own_name(pool, found.iter().flatten().flatten())
}
