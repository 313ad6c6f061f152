//! Finds the nodes behind the `join` addresses. A name stands for all its addresses, and is looked up each time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use itertools::Itertools;
use kvcore_rpc::{Pool, Probed};
use kvcore_types::config::{NodeConfig, is_dns_name};
use kvcore_types::{ClusterId, NodeId};
use tokio::time::Instant;

use super::contact::Contact;
use super::other_services;
use super::waiting::warn;
use crate::context::ClusterView;
use crate::host::Host;

/// The bounds of the exponential backoff between searches for missing members.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(8);
/// While no member is missing, names are checked at this interval times the member count, for a constant load.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// How many of a name's addresses a sample has, if there are more than twice as many, and how many must be members.
const SAMPLE: usize = 8;
const SAMPLED_MEMBERS: usize = 3;

/// A node's search for others.
pub(super) struct Discovery<'a> {
    pool: &'a Pool,
    /// For each entry, the IP addresses that answered last time. They are probed for as long as the same node answers,
    /// so that DNS caches that disagree cannot make this node forget another.
    entries: BTreeMap<&'a str, BTreeMap<IpAddr, NodeId>>,
    /// Whether there is an entry for each expected node, so that a name of one node need not answer on all its addresses.
    lists_all: bool,
    /// The cluster that this node belongs or belonged to.
    cluster: Option<ClusterId>,
}

impl<'a> Discovery<'a> {
    pub(super) fn new(pool: &'a Pool, options: &'a NodeConfig) -> Discovery<'a> {
        let former = options.former.iter().flat_map(|(_, peers)| peers);
        let entries =
            options.join.iter().chain(former).map(|entry| (entry.as_str(), BTreeMap::new()));
        let others = usize::from(options.bootstrap_expect.unwrap_or(0)).saturating_sub(1);
        Discovery {
            pool,
            entries: entries.collect(),
            lists_all: options.join.len() >= others.max(2),
            cluster: pool.cluster().or(options.former.as_ref().map(|(cluster, _)| *cluster)),
        }
    }

    /// Leaves out the peers from before a rejoin, which may be gone for good.
    pub(super) fn of_join(pool: &'a Pool, options: &'a NodeConfig) -> Discovery<'a> {
        let mut discovery = Discovery::new(pool, options);
        discovery.entries.retain(|entry, _| options.join.iter().any(|given| given == entry));
        discovery
    }

    /// Probes all addresses at once.
    pub(super) async fn probe(&mut self) -> Vec<Contact> {
        self.search(None).await
    }

    /// As [`Self::probe`], but a name with many addresses is left at a sample that finds this service's cluster and no other.
    /// Otherwise a deploy would cost a TLS handshake for each pair of instances. `turn` chooses the sample.
    pub(super) async fn find_members(&mut self, turn: u64) -> Vec<Contact> {
        self.search(Some(turn)).await
    }

    async fn search(&mut self, turn: Option<u64>) -> Vec<Contact> {
        let Discovery { pool, lists_all, cluster, .. } = *self;
        let probes = Vec::from_iter(self.entries.iter_mut().map(|(entry, known)| {
            probe_entry(pool, entry, known, lists_all, turn.map(|turn| (turn, cluster)))
        }));
        join_all(probes).await.into_iter().flatten().collect()
    }
}

/// Addresses at even distances, since neighbours tend to start and stop together. None of a short list.
fn sample(all: &BTreeSet<IpAddr>, turn: u64) -> BTreeSet<IpAddr> {
    if all.len() <= 2 * SAMPLE {
        return BTreeSet::new();
    }
    let rotated = all.iter().cycle().skip((turn % all.len() as u64) as usize);
    rotated.step_by(all.len() / SAMPLE).take(SAMPLE).copied().collect()
}

/// Whether enough of the nodes are members, and all of those belong to one cluster with this name and, if given, this id.
fn is_conclusive<'a>(
    found: impl Iterator<Item = &'a Probed>,
    name: Option<&str>,
    cluster: Option<ClusterId>,
) -> bool {
    let members = Vec::from_iter(found.filter(|probed| probed.cluster.is_some()));
    members.iter().map(|probed| probed.node).sorted().dedup().count() >= SAMPLED_MEMBERS
        && members.iter().filter_map(|probed| probed.cluster).chain(cluster).all_equal()
        && members.iter().all(|probed| probed.cluster_name.as_deref() == name)
}

async fn probe_entry(
    pool: &Pool,
    entry: &str,
    known: &mut BTreeMap<IpAddr, NodeId>,
    lists_all: bool,
    sampled: Option<(u64, Option<ClusterId>)>,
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
    let probe = |ips: BTreeSet<IpAddr>| {
        join_all(
            ips.into_iter().map(|ip| async move { (ip, pool.identify(entry, Some(ip)).await) }),
        )
    };
    let first = sampled.map(|(turn, _)| sample(&listed, turn)).unwrap_or_default();
    let rest = &(&listed | &known.keys().copied().collect()) - &first;
    let mut probes = probe(first).await;
    let found = probes.iter().filter_map(|(_, probe)| probe.as_ref().ok());
    if !is_conclusive(found, pool.cluster_name().as_deref(), sampled.and_then(|sample| sample.1)) {
        probes.extend(probe(rest).await);
    }
    // An address that is no longer listed may have been given to another service.
    let is_peer = |ip: &IpAddr, found: &Probed| {
        known.get(ip) == Some(&found.node)
            && found.cluster_name == pool.cluster_name()
            && found.cluster.zip(pool.cluster()).is_none_or(|(theirs, ours)| theirs == ours)
    };
    probes.retain(|(ip, probe)| {
        listed.contains(ip) || probe.as_ref().is_ok_and(|probed| is_peer(ip, probed))
    });
    *known =
        probes.iter().filter_map(|(ip, probe)| Some((*ip, probe.as_ref().ok()?.node))).collect();
    let shares_name = !lists_all || !known.values().all_equal();
    // Nodes usually listen on one address family, and their name may have both.
    let must_answer = |ip: &IpAddr| {
        let family_in_use = known.keys().any(|other| other.is_ipv4() == ip.is_ipv4());
        known.is_empty() || family_in_use && shares_name
    };
    let counted = probes.into_iter().filter(|(ip, probe)| probe.is_ok() || must_answer(ip));
    let contacts = counted.map(|(ip, probe)| {
        // The name may resolve differently next time.
        let address = probe.as_ref().map_or(entry, |probed| &probed.address).to_owned();
        Contact { address, ip: Some(ip), probe, shares_name }
    });
    contacts.collect()
}

/// A warning if the instances behind a name are enough for two clusters. An archive admits only one.
fn low_expectation(contacts: &[Contact], options: &NodeConfig) -> Option<String> {
    let expected = options.bootstrap_expect.filter(|_| !options.recovers())?;
    let named = contacts.iter().filter(|contact| contact.shares_name);
    let found =
        named.filter_map(|contact| Some(contact.probe.as_ref().ok()?.node)).unique().count();
    (found >= 2 * usize::from(expected)).then(|| {
        format!(
            "bootstrap_expect is {expected}, but there are {found} instances, so an incomplete DNS answer could create a second cluster; set it to {}, or give ephemeral instances an archive",
            found / 2 + 1
        )
    })
}

/// Dials the nodes of this cluster that `join` leads to, while members are missing, and reports another cluster behind
/// the same name. Runs until it is dropped.
pub(super) async fn run(host: &Host, cluster: &ClusterView, options: &NodeConfig) {
    let named = options.join.iter().any(|entry| is_dns_name(entry));
    let mut discovery = Discovery::new(&cluster.pool, options);
    let mut pause = MIN_BACKOFF;
    let mut probed = Instant::now();
    let mut turn = cluster.node.0;
    let mut warned = false;
    loop {
        host.pause(pause).await;
        let state = cluster.state();
        let reachable = cluster.reachable();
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
        turn = turn.wrapping_add(1);
        let mut contacts = match missing && cluster.pool.is_spare() {
            true => discovery.find_members(turn).await,
            false => discovery.probe().await,
        };
        other_services::exclude(&mut contacts, cluster.node, &cluster.pool, options);
        if let Some(warning) = low_expectation(&contacts, options).filter(|_| !warned) {
            warned = warn(warning).await;
        }
        let responses =
            Vec::from_iter(contacts.into_iter().filter_map(|contact| contact.probe.ok()));
        probed = Instant::now();
        let other = responses
            .iter()
            .find(|probed| named && probed.cluster.is_some_and(|id| id != cluster.id));
        if !cluster.process.sees_other_cluster.swap(other.is_some(), Ordering::Relaxed)
            && let Some(other) = other
        {
            tracing::error!(
                address = other.address,
                "a name in join or peers also leads to another cluster, which shares no data with this one"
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_list_is_sampled_and_every_address_has_its_turn() {
        let list = |count| BTreeSet::from_iter((0..count).map(|n| IpAddr::from([10, 0, 0, n])));
        assert!(sample(&list(16), 5).is_empty());
        for count in [17, 24, 100] {
            let samples = Vec::from_iter((0..20).map(|turn| sample(&list(count), turn)));
            assert!(samples.iter().all(|sample| sample.len() == SAMPLE));
            assert_eq!(BTreeSet::from_iter(samples.into_iter().flatten()), list(count));
        }
    }

    #[test]
    fn a_sample_must_find_several_members_of_the_right_cluster_alone() {
        let conclusive = |clusters: &[u128], name, expected: Option<u128>| {
            let found = Vec::from_iter((1..).zip(clusters).map(|(node, &id)| Probed {
                address: String::new(),
                node: NodeId(node),
                version: String::new(),
                bootstrapping: false,
                discovered: BTreeSet::new(),
                unanswered: Vec::new(),
                cluster_name: Some("shop".into()),
                cluster_size: None,
                is_empty: false,
                cluster: (id > 0).then_some(ClusterId(id)),
            }));
            is_conclusive(found.iter(), name, expected.map(ClusterId))
        };
        assert!(conclusive(&[7, 0, 7, 7], Some("shop"), None));
        assert!(conclusive(&[7, 7, 7], Some("shop"), Some(7)));
        assert!(!conclusive(&[7, 0, 7], Some("shop"), None));
        assert!(!conclusive(&[7, 7, 7, 8], Some("shop"), None));
        assert!(!conclusive(&[7, 7, 7], Some("shop"), Some(8)));
        assert!(!conclusive(&[7, 7, 7], Some("mail"), None) && !conclusive(&[7, 7, 7], None, None));
    }
}
