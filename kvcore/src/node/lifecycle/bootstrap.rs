//! Joins an existing cluster or bootstraps a new one.
//!
//! A node with addresses to join never bootstraps by default, because two halves of one intended
//! cluster would each accept writes. It does so only with `bootstrap` or `bootstrap_expect`, and
//! only if none of the addresses belongs to a cluster.
//!
//! Nodes that may bootstrap exclude each other with one flag each. A node sets its flag, then probes all addresses, and
//! creates the cluster only if it sees no other flag. Of two such nodes, the one that probes later sees the other's flag.
//! A node clears its flag while it sees that of a lower id, so one of them proceeds. With `bootstrap_expect` every address
//! must answer, so neither a network partition nor a wiped disk can hide a flag or an existing cluster.
//!
//! With one name for many nodes, DNS may show each of them a different part. A node then also needs all that it has found
//! to have found the same. Two such sets overlap if `bootstrap_expect` exceeds half of the nodes.
//!
//! `join` may differ between nodes, and nobody sees the flag of a node that it does not list. So the nodes that a node has
//! found must list no others, and each must lead back to it. Two such sets are equal or disjoint.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use tokio::time::Instant;

use super::discovery::{Contact, Discovery};
use crate::metadata::{Change, Metadata, NewMember};
use crate::node::context::ClusterView;
use crate::node::storage::identity::Place;
use crate::rpc::message::{self, reply, request};
use crate::rpc::{Pool, Probed, convert};
use crate::types::config::{ClusterConfig, NodeOptions, is_dns_name};
use crate::types::level::{self, FeatureLevel};
use crate::types::{ClusterId, Error, Kind, NodeId, ReplicaId, Result, Seam};

/// How long one address may take to answer.
const DIAL: Duration = Duration::from_secs(2);
/// How long a join may take to be decided.
const JOIN: Duration = Duration::from_secs(5);
/// How long a founding may take to be decided.
const FOUND: Duration = Duration::from_secs(10);
/// How often a founder looks whether its group has a leader.
const LOOK: Duration = Duration::from_millis(20);
/// Between two rounds of asking everybody.
const PAUSE: Duration = Duration::from_millis(100);
/// Between two log lines about what the node waits for.
const REPORT: Duration = Duration::from_secs(5);

/// A node on its way to a place.
pub(crate) struct Seeker<'a> {
    pub(crate) node: NodeId,
    pub(crate) address: &'a str,
    pub(crate) config: &'a NodeOptions,
    pub(crate) pool: &'a Pool,
    pub(crate) seam: &'a Seam,
}

impl Seeker<'_> {
    /// Finds a place for a node that has none.
    ///
    /// # Errors
    /// `Unavailable` if nobody to join answered in time; what the cluster refused the node with.
    pub(crate) async fn find(&self, deadline: Instant) -> Result<Place> {
        let config = self.config;
        self.pool.set_discovered(&self.nodes(&[]), Vec::new());
        let former = config.former.as_ref().map(|(cluster, _)| *cluster);
        let mut cluster_seen = former.is_some();
        let mut flag = !cluster_seen && (config.join.is_empty() || config.bootstrap);
        let (mut discovery, mut report) =
            (Discovery::new(self.pool, config), Instant::now() + REPORT);
        loop {
            self.pool.set_bootstrapping(flag);
            let contacts = discovery.probe().await;
            self.pool.set_discovered(&self.nodes(&contacts), unanswered(&contacts));
            let members: Vec<_> = contacts
                .iter()
                .filter_map(|it| Some((&it.address, it.probe.as_ref().ok()?.cluster?)))
                .filter(|(_, cluster)| former.is_none_or(|former| former == *cluster))
                .collect();
            let flags =
                answers(&contacts).filter(|other| other.bootstrapping && other.node != self.node);
            let rival = flags.map(|other| other.node).min();
            let flagged = std::mem::take(&mut flag);
            cluster_seen |= !members.is_empty();
            let obstacle = if cluster_seen {
                match self.join(&members).await {
                    Ok(place) => return Ok(place),
                    Err(error) => error,
                }
            } else if let Err(error) = self.check_bootstrap(&contacts) {
                error
            } else if flagged && rival.is_none() {
                return Ok(Place {
                    cluster: ClusterId(self.seam.next_u128().max(1)),
                    metadata: Metadata::FOUNDER,
                    level: config.feature_level.unwrap_or(level::SUPPORTED),
                    founding: Some(config.new_cluster()?),
                });
            } else {
                flag = rival.is_none_or(|rival| self.node < rival);
                Error::new(Kind::Unavailable, "another node is creating the cluster")
            };
            if lasting(obstacle.kind()) {
                return Err(obstacle);
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(Error::new(Kind::Unavailable, "timed out joining a cluster; check the join addresses and that those nodes are running")
                    .with("join", config.join.join(","))
                    .with("start_timeout_ms", config.start_timeout.as_millis())
                    .because(obstacle));
            }
            if Instant::now() >= report {
                report = Instant::now() + REPORT;
                tracing::info!(reason = %obstacle, "waiting for other nodes");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// For a node that has a place: checks that the addresses it was given do not belong to another
    /// cluster. Addresses that do not answer are no reason not to start.
    ///
    /// # Errors
    /// `WrongCluster`.
    pub(crate) async fn check(&self, ours: ClusterId) -> Result<()> {
        for Contact { address, probe, .. } in Discovery::new(self.pool, self.config).probe().await {
            match probe {
                Ok(Probed { cluster: Some(theirs), .. })
                    if theirs != ours && self.config.former.is_none() =>
                {
                    return Err(Error::new(
                        Kind::WrongCluster,
                        "the data directory belongs to another cluster than the join address; check data_dir and join",
                    )
                    .with("address", address)
                    .with("theirs", theirs)
                    .with("ours", ours));
                }
                Err(error) => tracing::debug!(%error, address, "join address is unreachable"),
                Ok(probed) => self.pool.set_address(probed.node, &probed.address),
            }
        }
        Ok(())
    }

    /// The nodes that have answered, and this one.
    fn nodes(&self, contacts: &[Contact]) -> BTreeSet<NodeId> {
        answers(contacts).map(|probe| probe.node).chain([self.node]).collect()
    }

    /// Whether enough nodes answered for this one to create a cluster.
    fn check_bootstrap(&self, contacts: &[Contact]) -> Result<()> {
        let config = self.config;
        let errors = || contacts.iter().filter_map(|it| it.probe.as_ref().err());
        // A node that refuses this one's credentials may belong to the cluster.
        if let Some(denial) = errors().find(|error| error.kind().is_denial()) {
            return Err(denial.again());
        }
        if config.bootstrap_expect.is_none() && (config.bootstrap || config.join.is_empty()) {
            return Ok(());
        }
        if let Some(cause) = errors().next() {
            let Some(expected) = config.bootstrap_expect else { return Err(cause.again()) };
            return Err(Error::new(
                cause.kind(),
                "bootstrap needs every node in join; start the missing ones",
            )
            .with("bootstrap_expect", expected)
            .with("missing", unanswered(contacts).join(","))
            .because(cause.again()));
        }
        let mut awaited = answers(contacts).flat_map(|it| &it.unanswered);
        if config.bootstrap_expect.is_some()
            && let Some(unlisted) = awaited.find(|address| !config.join.contains(address))
        {
            let message = "another node's join has an address that does not answer; start that node, and list every node in each join";
            return Err(Error::new(Kind::Unavailable, message).with("missing", unlisted));
        }
        let nodes = self.nodes(contacts);
        // An older version reports nothing.
        let found =
            BTreeMap::from_iter(answers(contacts).filter(|it| it.node != self.node).map(|it| {
                (it.node, if it.discovered.is_empty() { &nodes } else { &it.discovered })
            }));
        let shared_name = contacts.iter().any(|it| it.shares_name);
        let agreed = match shared_name {
            true => found.values().all(|theirs| **theirs == nodes),
            false => found.values().all(|it| it.is_subset(&nodes)) && all_reach(self.node, &found),
        };
        match config.bootstrap_expect {
            Some(expected) if nodes.len() >= expected.into() && agreed => Ok(()),
            Some(expected) if nodes.len() >= expected.into() && !shared_name => Err(Error::new(
                Kind::Unavailable,
                "the nodes in join have not found the same nodes as this one; list every node in each join",
            )),
            Some(expected) if config.join.iter().any(|entry| is_dns_name(entry)) => Err(Error::new(
                Kind::Unavailable,
                "the expected nodes have not all found each other; the name in join must list every one, also those that are not ready",
            )
            .with("nodes", nodes.len())
            .with("bootstrap_expect", expected)),
            Some(expected) => Err(Error::new(
                Kind::InvalidArgument,
                "join lists fewer nodes than expected; add the others",
            )
            .with("nodes", nodes.len())
            .with("bootstrap_expect", expected)),
            None => Err(Error::new(
                Kind::Unavailable,
                "no node belongs to a cluster yet; set bootstrap_expect to create one",
            )),
        }
    }

    /// Asks these members in turn.
    async fn join(&self, members: &[(&String, ClusterId)]) -> Result<Place> {
        if let Some([(one, _), (other, _)]) =
            members.array_windows().find(|[one, other]| one.1 != other.1)
        {
            return Err(Error::new(
                Kind::WrongCluster,
                "the addresses to join belong to different clusters; list those of one, or stop the nodes of the other",
            )
            .with("address", one)
            .with("other", other));
        }
        let mut last = Error::new(Kind::Unavailable, "no join address belongs to a cluster");
        for (address, _) in members {
            match self.ask(address).await {
                Ok(place) => return Ok(place),
                Err(error) if lasting(error.kind()) => {
                    return Err(Error::new(
                        error.kind(),
                        "the cluster rejected this node's join request",
                    )
                    .with("address", address)
                    .because(error));
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn ask(&self, address: &str) -> Result<Place> {
        let config = self.config;
        let peer = self.pool.address_peer(address);
        let caller = peer.connect(DIAL).await?;
        if caller.cluster.is_none() {
            return Err(Error::new(
                Kind::Unavailable,
                "the node at the join address has not joined a cluster yet",
            ));
        }
        let join = message::Join {
            node: self.node.0,
            address: self.address.to_owned(),
            zone: config.zone.clone().unwrap_or_default(),
            weight_milli: config.weight_milli()?,
            durable: config.data_dir.is_some(),
            partitions: config.founding.partitions.map(u32::from),
            replication_factor: config.founding.replication_factor.map(u32::from),
            vnodes: config.founding.vnodes,
            ephemeral: config.ephemeral,
            supported_level: level::SUPPORTED.into(),
        };
        let reply::Body::Joined(joined) = peer.call(request::Body::Join(join), JOIN).await? else {
            return Err(Error::internal("unexpected reply type for a join request"));
        };
        for member in &joined.members {
            self.pool.set_address(NodeId(member.node), &member.address);
        }
        Ok(Place {
            cluster: convert::required(convert::cluster_id(&joined.cluster)?, "cluster")?,
            metadata: ReplicaId(joined.metadata_replica),
            founding: None,
            level: level::known(joined.level)?,
        })
    }
}

fn answers(contacts: &[Contact]) -> impl Iterator<Item = &Probed> {
    contacts.iter().filter_map(|contact| contact.probe.as_ref().ok())
}

fn unanswered(contacts: &[Contact]) -> Vec<String> {
    contacts.iter().filter(|it| it.probe.is_err()).map(|it| it.address.clone()).dedup().collect()
}

/// Whether each node has found `target`, directly or through others.
fn all_reach(target: NodeId, found: &BTreeMap<NodeId, &BTreeSet<NodeId>>) -> bool {
    let (mut remaining, mut reached) = (found.clone(), vec![target]);
    while let Some(next) = reached.pop() {
        let direct = remaining.extract_if(.., |_, theirs| theirs.contains(&next));
        reached.extend(direct.map(|(node, _)| node));
    }
    remaining.is_empty()
}

/// Whether asking again would bring the same answer.
fn lasting(kind: Kind) -> bool {
    !matches!(kind, Kind::Unavailable | Kind::Timeout | Kind::Overloaded | Kind::Internal)
}

/// Founds the cluster, or finishes a founding that was interrupted.
///
/// # Errors
/// What its group refuses it with; `Unavailable` if that elects nobody in time.
pub(crate) async fn found(
    cluster: &ClusterView,
    options: &NodeOptions,
    config: ClusterConfig,
    level: FeatureLevel,
) -> Result<()> {
    cluster.metadata.found(cluster.node).await?;
    if cluster.state().founded() {
        return Ok(());
    }
    let deadline = Instant::now() + FOUND;
    let founder = NewMember {
        node: cluster.node,
        address: cluster.address.clone(),
        zone: options.zone.clone(),
        weight_milli: options.weight_milli()?,
    };
    let change = match level {
        0 => Change::Found { cluster: cluster.id, config, founder },
        level::AUTO_PLACEMENT..
            if options.founding.partitions.is_none() && config.partitions == 1 =>
        {
            Change::FoundAuto { cluster: cluster.id, config, founder, level }
        }
        level::SCALING.. if options.founding.partitions.is_none() => {
            Change::FoundSplitting { cluster: cluster.id, config, founder, level }
        }
        _ => Change::FoundAt { cluster: cluster.id, config, founder, level },
    };
    while !cluster.state().founded() {
        match cluster.decide(&change, FOUND).await {
            Ok(_) => return Ok(()),
            // The group has elected nobody yet, or the founding is on its way here.
            Err(error) if error.kind() == Kind::Unavailable && Instant::now() < deadline => {
                cluster.metadata.group().changed(LOOK).await;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
