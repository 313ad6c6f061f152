//! Joins an existing cluster or bootstraps a new one.
//!
//! A node with addresses to join never bootstraps by default, because two halves of one intended
//! cluster would each accept writes. It does so only with `bootstrap` or `bootstrap_expect`, and
//! only if none of the addresses belongs to a cluster.
//!
//! Nodes that may bootstrap exclude each other with one flag each. A node sets its flag, then probes all addresses, and
//! creates the cluster only if it sees no other flag. Of two such nodes, the one that probes later sees the other's flag.
//! A node clears its flag while it sees that of a lower id, so one of them proceeds. With `bootstrap_expect` every address
//! must answer, so neither a network partition nor a wiped disk can hide a flag or an existing cluster. The exception is an
//! archive whose cluster has ended: no address has newer data then, and the archive admits only one successor.
//!
//! With one name for many nodes, DNS may return a different subset to each. A node then also requires that all nodes
//! it discovered report the same set. Two such sets overlap if `bootstrap_expect` exceeds half of the nodes.
//!
//! `join` may differ between nodes, and a node sees only the flags of those that it lists. So the nodes that a node has
//! found must list no others, and each must lead back to it. Two such sets are equal or disjoint.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools;
use kvcore_rpc::message::{self, reply, request};
use kvcore_rpc::{Probed, convert};
use kvcore_state::metadata::{Change, Metadata, NewMember};
use kvcore_types::config::{ClusterConfig, NodeConfig, is_dns_name};
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::{ClusterId, Error, Kind, NodeId, Reason, ReplicaId, Result};
use tokio::time::Instant;

use super::archive::{self, Recovery};
use super::contact::Contact;
use super::discovery::Discovery;
use super::initial_state::check_no_backups;
use super::joiner::Joiner;
use super::{full_stop, other_services};
use crate::context::ArchiveState;
use crate::context::ClusterView;
use crate::storage::identity::ClusterMembership;

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the bootstrap node checks for a metadata leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between probe rounds.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a node that finds no member of its former cluster asks the archive whether that has ended.
const FORMER_CHECK: Duration = Duration::from_secs(2);

impl Joiner<'_> {
    /// Joins a cluster, or decides to bootstrap one. With an archive that needs its claim, and the time for a recovery, here or
    /// on another node, extends the deadline.
    ///
    /// # Errors
    /// `Unavailable` if no member responded in time, or the error with which the cluster rejected the node.
    pub(super) async fn join_or_bootstrap(
        &self,
        deadline: &mut Instant,
        mut recovery: Option<&mut Recovery>,
    ) -> Result<ClusterMembership> {
        let config = self.config;
        self.pool.set_discovered(&self.nodes(&[]), Vec::new());
        let former = config.former.as_ref().map(|(cluster, _)| *cluster);
        let mut cluster_seen = former.is_some();
        // The others may have no such backups, so this node keeps them from creating an empty cluster with its flag.
        let mut has_backups = !cluster_seen
            && config.bootstrap_expect.is_some()
            && check_no_backups(config).await.is_err();
        let mut flag = has_backups || !cluster_seen && (config.join.is_empty() || config.bootstrap);
        let mut discovery = self.discovery();
        let mut turn = self.node.0;
        let mut former_checked = Instant::now();
        loop {
            self.pool.set_bootstrapping(flag);
            turn = turn.wrapping_add(1);
            let mut contacts = discovery.find_members(turn).await;
            let obstacle = other_services::exclude(&mut contacts, self.node, self.pool, config);
            self.pool.set_discovered(&self.nodes(&contacts), unanswered(&contacts));
            let members: Vec<_> = contacts
                .iter()
                .filter_map(|contact| Some((&contact.address, contact.probe.as_ref().ok()?)))
                .filter(|(_, found)| found.cluster.is_some())
                .filter(|(_, found)| former.is_none() || former == found.cluster)
                .collect();
            if let Some(former) = former
                && members.is_empty()
                && former_checked.elapsed() >= FORMER_CHECK
            {
                if Box::pin(archive::has_ended(config, former)).await {
                    return Err(Error::new(Kind::Unavailable, "the node's cluster has ended"));
                }
                former_checked = Instant::now();
            }
            let flags =
                responses(&contacts).filter(|other| other.bootstrapping && other.node != self.node);
            let rival = flags.map(|other| other.node).min();
            let flagged = std::mem::take(&mut flag);
            let tried = cluster_seen;
            // The archive tells whether a cluster that no longer answers has ended.
            cluster_seen =
                !members.is_empty() || cluster_seen && !(recovery.is_some() && config.ephemeral);
            let unclaimable = match recovery.as_mut().filter(|_| !cluster_seen) {
                Some(recovery) => {
                    self.waiting.if_slow("the archive to answer", recovery.observe()).await.err()
                }
                None => None,
            };
            let has_ended = recovery.as_ref().is_some_and(|recovery| recovery.has_ended());
            let would_hide_backups = has_backups
                && !cluster_seen
                && unclaimable.is_none()
                && !recovery.as_ref().is_some_and(|recovery| recovery.has_data());
            let mut restart_timeout = false;
            let mut awaits_archive = false;
            // Whether a refusal may come from a stale record or a reused address, so that waiting can help.
            let mut may_pass = false;
            let blocker = if let Some(error) = obstacle.filter(|_| members.is_empty()) {
                may_pass = config.join.iter().any(|entry| is_dns_name(entry))
                    || contacts.iter().any(|contact| {
                        !contact.probe.as_ref().is_ok_and(|probed| probed.node == self.node)
                    });
                error
            } else if cluster_seen {
                match self.join(&members, tried).await {
                    Ok(membership) => return Ok(membership),
                    Err(error) => error,
                }
            } else if let Some(error) =
                unclaimable.as_ref().filter(|error| config.ephemeral && is_permanent(error.kind()))
            {
                // The peers of a node on a persistent disk may yet return with the data.
                error.duplicate()
            } else if let Err(error) = self
                .check_bootstrap(&contacts, has_ended)
                .and_then(|()| self.check_listed(&contacts))
            {
                may_pass = error.kind().is_denial()
                    && config.cluster_name.is_some()
                    && contacts.iter().any(|contact| contact.shares_name);
                error
            } else if would_hide_backups {
                // They may have been moved during the wait.
                check_no_backups(config).await?;
                has_backups = false;
                continue;
            } else if flagged && rival.is_none() {
                let claimed = match (recovery.as_mut(), unclaimable) {
                    (_, Some(error)) => Err(error),
                    (Some(recovery), None) => {
                        recovery.instances = self.nodes(&contacts).len();
                        Box::pin(recovery.claim(self.waiting)).await
                    }
                    (None, None) => Ok(ClusterId(self.env.next_u128().max(1))),
                };
                match claimed {
                    Ok(cluster) => {
                        let level = config.feature_level.unwrap_or(level::SUPPORTED);
                        let bootstrap = Some(config.new_cluster()?);
                        return Ok(ClusterMembership {
                            cluster,
                            metadata: Metadata::FOUNDER,
                            level,
                            bootstrap,
                        });
                    }
                    Err(error) => {
                        flag = true;
                        awaits_archive = true;
                        error
                    }
                }
            } else {
                restart_timeout = recovery.is_some() && rival.is_some();
                flag = rival.is_none_or(|rival| self.node < rival);
                Error::new(Kind::Unavailable, "another node is creating the cluster")
            };
            flag |= would_hide_backups;
            if is_permanent(blocker.kind()) && !may_pass {
                return Err(blocker);
            }
            if restart_timeout {
                *deadline = (*deadline).max(Instant::now() + config.start_timeout);
            }
            if Instant::now() + PAUSE
                >= recovery.as_ref().map_or(*deadline, |recovery| recovery.extended(*deadline))
            {
                if awaits_archive {
                    let error = Error::new(Kind::Unavailable, "timed out waiting for the archive");
                    return Err(error
                        .with("start_timeout_ms", config.start_timeout.as_millis())
                        .because(blocker));
                }
                let kind = if may_pass { blocker.kind() } else { Kind::Unavailable };
                let message = "timed out joining a cluster; check the addresses in join or peers, and that those nodes are running";
                return Err(Error::new(kind, message)
                    .with("join", config.join.join(","))
                    .with("start_timeout_ms", config.start_timeout.as_millis())
                    .because(blocker));
            }
            let awaited = if awaits_archive { "the archive" } else { "other nodes" };
            self.waiting.set(format_args!("{awaited}: {blocker}"));
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// For an existing member: checks that no join address belongs to another cluster. Ignores unreachable ones,
    /// and those of other services.
    ///
    /// # Errors
    /// `WrongCluster`.
    pub(crate) async fn check_cluster_id(&self, ours: ClusterId) -> Result<()> {
        let mut contacts = self.discovery().probe().await;
        other_services::check_own_name(self.pool, responses(&contacts))?;
        other_services::exclude(&mut contacts, self.node, self.pool, self.config);
        for Contact { address, probe, .. } in contacts {
            match probe {
                Ok(Probed { cluster: Some(theirs), .. })
                    if theirs != ours && self.config.former.is_none() =>
                {
                    return Err(Error::new(
                        Kind::WrongCluster,
                        "the data directory belongs to another cluster than an address in join or peers; check data_dir and that address",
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

    fn discovery(&self) -> Discovery<'_> {
        let join = self.config.join.join(",");
        self.waiting.set(format_args!("DNS and the other nodes to answer join=`{join}`"));
        Discovery::new(self.pool, self.config)
    }

    /// The nodes that have answered, and this one.
    fn nodes(&self, contacts: &[Contact]) -> BTreeSet<NodeId> {
        responses(contacts).map(|probe| probe.node).chain([self.node]).collect()
    }

    /// Whether enough nodes answered for this one to create a cluster. Once the archive's cluster `has_ended`, dead addresses
    /// may stand for a minority of the expected nodes.
    fn check_bootstrap(&self, contacts: &[Contact], has_ended: bool) -> Result<()> {
        let config = self.config;
        let errors = || contacts.iter().filter_map(|contact| contact.probe.as_ref().err());
        // A node that refuses this one's credentials may belong to the cluster.
        if let Some(denial) = errors().find(|error| error.kind().is_denial()) {
            return Err(denial.duplicate());
        }
        // So may the nodes behind a name that has yet to be resolved.
        if let Some(pending) = errors().find(|error| error.is_for(Reason::SlowLookup)) {
            return Err(pending.duplicate());
        }
        if config.bootstrap_expect.is_none() && (config.bootstrap || config.join.is_empty()) {
            return Ok(());
        }
        let nodes = self.nodes(contacts);
        let expected = usize::from(config.bootstrap_expect.unwrap_or(u16::MAX));
        let dead = contacts.iter().filter(|contact| contact.is_dead()).count();
        let ignores_dead =
            has_ended && 2 * nodes.len() > expected && nodes.len() + dead >= expected;
        if let Some(cause) = errors().next().filter(|_| !ignores_dead) {
            let Some(expected) = config.bootstrap_expect else { return Err(cause.duplicate()) };
            // A refused connection is no exception: a member that has crashed, and will restart with the data, looks the same.
            let missing = contacts.iter().filter(|contact| contact.probe.is_err());
            let mut missing = missing.map(|contact| match contact.ip {
                Some(ip) => format!("{} ({ip})", contact.address),
                None => contact.address.clone(),
            });
            let message = "bootstrap needs every node in join or peers, because one that is down may hold data; start the missing ones, or if they hold none, delete those instances or remove their addresses";
            return Err(Error::new(cause.kind(), message)
                .with("bootstrap_expect", expected)
                .with("missing", missing.join(","))
                .because(cause.duplicate()));
        }
        let mut awaited = responses(contacts).flat_map(|probed| &probed.unanswered);
        if config.bootstrap_expect.is_some()
            && !has_ended
            && let Some(unlisted) = awaited.find(|address| !config.join.contains(address))
        {
            let message = "another node's join or peers has an address that does not answer; start that node, and list every node on each of them";
            return Err(Error::new(Kind::Unavailable, message).with("missing", unlisted));
        }
        let others = responses(contacts).filter(|other| other.node != self.node);
        let discovered = BTreeMap::from_iter(others.map(|other| (other.node, &other.discovered)));
        let shared_name = contacts.iter().any(|contact| contact.shares_name);
        let agreed = match shared_name {
            true => discovered.values().all(|theirs| **theirs == nodes),
            false => {
                discovered.values().all(|known| known.is_subset(&nodes))
                    && all_reach(self.node, &discovered)
            }
        };
        let enough = ignores_dead || nodes.len() >= expected;
        match config.bootstrap_expect {
            Some(_) if enough && agreed => Ok(()),
            Some(_) if enough && !shared_name => Err(Error::new(
                Kind::Unavailable,
                "the nodes in join or peers have not found the same nodes as this one; list every node on each of them",
            )),
            Some(expected) if config.join.iter().any(|entry| is_dns_name(entry)) => Err(Error::new(
                Kind::Unavailable,
                "the expected nodes have not all found each other; the name in join or peers must list every one, also those that are not ready. For a smaller service, lower bootstrap_expect",
            )
            .with("nodes", nodes.len())
            .with("bootstrap_expect", expected)),
            Some(expected) => Err(Error::invalid_argument("join or peers lists fewer nodes than expected; add the others",
            )
            .with("nodes", nodes.len())
            .with("bootstrap_expect", expected)),
            None => Err(Error::new(
                Kind::Unavailable,
                "no node belongs to a cluster yet; set bootstrap_expect to create one",
            )),
        }
    }

    /// Only the instances of the service itself may recover its data. This fails at the first bootstrap, not in a disaster.
    fn check_listed(&self, contacts: &[Contact]) -> Result<()> {
        let join = &self.config.join;
        if !self.config.recovers()
            || join.is_empty()
            || responses(contacts).any(|probed| probed.node == self.node)
        {
            return Ok(());
        }
        let kind = if join.iter().any(|entry| is_dns_name(entry)) {
            Kind::Unavailable
        } else {
            Kind::InvalidArgument
        };
        let message =
            "with an archive, join or peers must also lead to the node itself; list every instance";
        Err(Error::new(kind, message).with("address", self.address))
    }

    /// Tries to join through each member in turn. If it has `tried` before, that failure remains the reason for waiting.
    async fn join(&self, members: &[(&String, &Probed)], tried: bool) -> Result<ClusterMembership> {
        if let Some([(one, _), (other, _)]) =
            members.array_windows().find(|[one, other]| one.1.cluster != other.1.cluster)
        {
            return Err(Error::new(
                Kind::WrongCluster,
                "the addresses to join belong to different clusters; list those of one, or stop the nodes of the other",
            )
            .with("address", one)
            .with("other", other));
        }
        let cause = "no join address belongs to a cluster; start its members";
        let mut last =
            Error::new(Kind::Unavailable, cause).with("join", self.config.join.join(","));
        for (address, member) in members {
            if !tried {
                self.waiting.set(format_args!("the cluster to admit this node, which needs a quorum of its members address=`{address}`"));
            }
            match self.request_join(address, member).await {
                Ok(membership) => return Ok(membership),
                Err(error) if is_permanent(error.kind()) => {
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

    async fn request_join(&self, address: &str, member: &Probed) -> Result<ClusterMembership> {
        let config = self.config;
        let peer = self.pool.address_peer(address);
        let caller = peer.connect(DIAL_TIMEOUT).await?;
        if caller.cluster.is_none() {
            return Err(Error::new(
                Kind::Unavailable,
                "the node at the join address has not joined a cluster yet",
            ));
        }
        full_stop::check_before_join(member, &peer).await?;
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
            archive: ArchiveState::id_of(config),
            supported_level: level::SUPPORTED.into(),
        };
        let reply::Body::Joined(joined) =
            peer.call(request::Body::Join(join), JOIN_TIMEOUT).await?
        else {
            return Err(Error::internal("unexpected reply type for a join request"));
        };
        for member in &joined.members {
            self.pool.set_address(NodeId(member.node), &member.address);
        }
        Ok(ClusterMembership {
            cluster: convert::required(convert::cluster_id(&joined.cluster)?, "cluster")?,
            metadata: ReplicaId(joined.metadata_replica),
            bootstrap: None,
            level: level::known(joined.level)?,
        })
    }
}

fn responses(contacts: &[Contact]) -> impl Iterator<Item = &Probed> {
    contacts.iter().filter_map(|contact| contact.probe.as_ref().ok())
}

fn unanswered(contacts: &[Contact]) -> Vec<String> {
    contacts
        .iter()
        .filter(|contact| contact.probe.is_err())
        .map(|contact| contact.address.clone())
        .dedup()
        .collect()
}

/// Whether each node has found `target`, directly or through others.
fn all_reach(target: NodeId, discovered: &BTreeMap<NodeId, &BTreeSet<NodeId>>) -> bool {
    let mut remaining = discovered.clone();
    let mut reached = vec![target];
    while let Some(next) = reached.pop() {
        let direct = remaining.extract_if(.., |_, theirs| theirs.contains(&next));
        reached.extend(direct.map(|(node, _)| node));
    }
    remaining.is_empty()
}

/// Whether a retry would fail in the same way.
fn is_permanent(kind: Kind) -> bool {
    !matches!(kind, Kind::Unavailable | Kind::Timeout | Kind::Overloaded | Kind::Internal)
}

/// Bootstraps the cluster, or finishes an interrupted bootstrap.
///
/// # Errors
/// The metadata group's error; `Unavailable` if it elects no leader in time.
pub(crate) async fn bootstrap_cluster(
    cluster: &ClusterView,
    options: &NodeConfig,
    config: ClusterConfig,
    level: FeatureLevel,
) -> Result<()> {
    cluster.metadata.bootstrap(cluster.node).await?;
    if cluster.state().is_bootstrapped() {
        return Ok(());
    }
    let deadline = Instant::now() + BOOTSTRAP_TIMEOUT;
    let founder = NewMember {
        node: cluster.node,
        address: cluster.address.clone(),
        zone: options.zone.clone(),
        weight_milli: options.weight_milli()?,
    };
    let change = match (options.founding.partitions, config.partitions) {
        (None, 1) => Change::FoundAuto { cluster: cluster.id, config, founder, level },
        (None, _) => Change::FoundSplitting { cluster: cluster.id, config, founder, level },
        (Some(_), _) => Change::FoundAt { cluster: cluster.id, config, founder, level },
    };
    while !cluster.state().is_bootstrapped() {
        match cluster.propose(&change, BOOTSTRAP_TIMEOUT).await {
            Ok(_) => return Ok(()),
            // There is no leader yet, or the bootstrap entry is not applied yet.
            Err(error) if error.kind() == Kind::Unavailable && Instant::now() < deadline => {
                cluster.metadata.group().changed(POLL_INTERVAL).await;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
