//! Finds the nodes behind the `join` addresses. A name stands for all its addresses, and is looked up each time.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use itertools::Itertools;
use tokio::time::Instant;

use super::other_services;
use crate::node::context::ClusterView;
use crate::node::host::Host;
use crate::rpc::{Pool, Probed};
use crate::types::config::{NodeOptions, is_dns_name};
use crate::types::{NodeId, Result};

/// The bounds of the exponential backoff between searches for missing members.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(8);
/// While no member is missing, names are checked at this interval times the member count, for a constant load.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The result of probing one address.
pub(super) struct Contact {
    /// Where to dial it.
    pub(super) address: String,
    /// The DNS record that was probed.
    pub(super) ip: Option<IpAddr>,
    pub(super) probe: Result<Probed>,
    /// Whether it was found through a name that may stand for several nodes.
    pub(super) shares_name: bool,
}

/// A node's search for others.
pub(super) struct Discovery<'a> {
    pool: &'a Pool,
    /// For each entry, the IP addresses that answered last time. They are probed for as long as the same node answers,
    /// so that DNS caches that disagree cannot make this node forget another.
    entries: BTreeMap<&'a str, BTreeMap<IpAddr, NodeId>>,
    /// Whether there is an entry for each expected node, so that a name of one node need not answer on all its addresses.
    lists_all: bool,
}

impl<'a> Discovery<'a> {
    pub(super) fn new(pool: &'a Pool, options: &'a NodeOptions) -> Discovery<'a> {
        let former = options.former.iter().flat_map(|(_, peers)| peers);
        let entries = options.join.iter().chain(former).map(|it| (it.as_str(), BTreeMap::new()));
        let others = usize::from(options.bootstrap_expect.unwrap_or(0)).saturating_sub(1);
        Discovery {
            pool,
            entries: entries.collect(),
            lists_all: options.join.len() >= others.max(2),
        }
    }

    /// Probes all addresses at once.
    pub(super) async fn probe(&mut self) -> Vec<Contact> {
        let entries = self.entries.iter_mut();
        let probes = Vec::from_iter(
            entries.map(|(entry, known)| probe_entry(self.pool, entry, known, self.lists_all)),
        );
        join_all(probes).await.into_iter().flatten().collect()
    }
}

async fn probe_entry(
    pool: &Pool,
    entry: &str,
    known: &mut BTreeMap<IpAddr, NodeId>,
    lists_all: bool,
) -> Vec<Contact> {
    let single =
        |probe| vec![Contact { address: entry.into(), ip: None, probe, shares_name: false }];
    if !is_dns_name(entry) {
        return single(pool.identify(entry, None).await);
    }
    let listed = match pool.resolve(entry).await {
        Ok(listed) => listed,
        Err(error) => return single(Err(error)),
    };
    let all = &listed | &known.keys().copied().collect();
    let probes = join_all(all.iter().map(|ip| pool.identify(entry, Some(*ip)))).await;
    let mut probes = Vec::from_iter(all.into_iter().zip(probes));
    // An address that is no longer listed may have been given to another service.
    let is_peer = |ip: &IpAddr, found: &Probed| {
        known.get(ip) == Some(&found.node)
            && found.cluster_name == pool.cluster_name()
            && found.cluster.zip(pool.cluster()).is_none_or(|(theirs, ours)| theirs == ours)
    };
    probes.retain(|(ip, probe)| {
        listed.contains(ip) || probe.as_ref().is_ok_and(|it| is_peer(ip, it))
    });
    *known = probes.iter().filter_map(|(ip, it)| Some((*ip, it.as_ref().ok()?.node))).collect();
    let shares_name = !lists_all || !known.values().all_equal();
    // Nodes usually listen on one address family, and their name may have both.
    let must_answer = |ip: &IpAddr| {
        let family_in_use = known.keys().any(|other| other.is_ipv4() == ip.is_ipv4());
        known.is_empty() || family_in_use && shares_name
    };
    let counted = probes.into_iter().filter(|(ip, probe)| probe.is_ok() || must_answer(ip));
    let contacts = counted.map(|(ip, probe)| {
        // The name may resolve differently next time.
        let address = probe.as_ref().map_or(entry, |it| &it.address).to_owned();
        Contact { address, ip: Some(ip), probe, shares_name }
    });
    contacts.collect()
}

/// Dials the nodes of this cluster that `join` leads to, while members are missing, and reports another cluster behind
/// the same name. Runs until it is dropped.
pub(super) async fn run(host: &Host, cluster: &ClusterView, options: &NodeOptions) {
    let named = options.join.iter().any(|entry| is_dns_name(entry));
    let (mut discovery, mut pause) = (Discovery::new(&cluster.pool, options), MIN_BACKOFF);
    let mut probed = Instant::now();
    loop {
        host.pause(pause).await;
        let (state, reachable) = (cluster.state(), cluster.reachable());
        // Otherwise all spares would probe all instances during an election, or after one of them has died.
        let missing = if cluster.pool.is_spare() {
            cluster.watched().len() == 1
        } else {
            let lost = |node| !reachable.contains(&node) && !state.is_empty_spare(node);
            (named && state.unreplaced().any(|member| lost(member.node)))
                || !cluster.metadata.group().has_working_leader()
        };
        if !missing {
            pause = MIN_BACKOFF;
            if !named || probed.elapsed() < CHECK_INTERVAL.mul_f64(reachable.len() as f64) {
                continue;
            }
        }
        let mut contacts = discovery.probe().await;
        other_services::exclude(&mut contacts, cluster.node, &cluster.pool, options);
        let responses = Vec::from_iter(contacts.into_iter().filter_map(|it| it.probe.ok()));
        probed = Instant::now();
        let other =
            responses.iter().find(|it| named && it.cluster.is_some_and(|id| id != cluster.id));
        if !cluster.process.sees_other_cluster.swap(other.is_some(), Ordering::Relaxed)
            && let Some(other) = other
        {
            tracing::error!(
                address = other.address,
                "a name in join also leads to another cluster, which shares no data with this one"
            );
        }
        for found in responses {
            if found.cluster == Some(cluster.id)
                && !cluster.reachable().contains(&found.node)
                && !state.removed.contains(&found.node)
            {
                cluster.pool.set_address(found.node, &found.address);
                cluster.pool.node(found.node).dial();
            }
        }
        pause = MAX_BACKOFF.min(2 * pause);
    }
}
