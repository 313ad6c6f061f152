//! Replaces a member whose data directory is an old copy or corrupt, or an ephemeral one that was removed: it rejoins
//! under a new id, and keeps the old files.

use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::{Pool, Rejection, answering_probes, message};
use kvcore_runtime::blocking;
use kvcore_types::config::{NodeConfig, listen_address};
use kvcore_types::{ClusterId, Environment, Error, Kind, NodeId, Result};
use tokio::time::Instant;

use super::joiner::Joiner;
use super::waiting::Waiting;
use crate::context::ClusterView;
use crate::storage::directory::{Directory, PEERS};
use crate::storage::identity::Identity;

/// The timeout for asking a peer for the members, and the pause after a failure.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

/// A member that must start over.
pub(crate) struct Rebuild {
    pub(super) node: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) address: String,
    pub(super) peers: Vec<String>,
    pub(super) security: kvcore_rpc::Security,
    pub(super) cause: Cause,
}

/// Why a member starts over.
pub(super) enum Cause {
    OldCopy,
    Corrupt(Error),
    /// It is ephemeral and was removed. If it knows that it was `drained`, its files are obsolete.
    Removed {
        drained: bool,
    },
}

/// The addresses of the other members, and of any further nodes with a link.
pub(super) fn peers(cluster: &ClusterView) -> Vec<String> {
    let state = cluster.state();
    let mut nodes = cluster.reachable();
    nodes.extend(state.unreplaced().map(|member| member.node));
    nodes.remove(&cluster.node);
    nodes.into_iter().filter_map(|node| cluster.pool.address(node)).collect()
}

impl Rebuild {
    /// For a member that its peers have rejected.
    ///
    /// # Errors
    /// `InvalidArgument` for a duplicate; `Corruption` for a copy at another address, which is not meant to replace the member.
    pub(crate) fn rejected(cluster: &ClusterView, rejection: Rejection) -> Result<Rebuild> {
        let state = cluster.state();
        if rejection == Rejection::Duplicate {
            return Err(rejection
                .error()
                .into_kind(Kind::InvalidArgument)
                .with("node", cluster.node));
        }
        if let Some(member) =
            state.members.get(&cluster.node).filter(|member| member.address != cluster.address)
        {
            let remedy =
                "start it at the member's address to rebuild it, or use an empty directory";
            return Err(Error::new(Kind::Corruption, format!("{}; {remedy}", rejection.error()))
                .with("member_address", &member.address));
        }
        Ok(Rebuild::of(cluster, Cause::OldCopy))
    }

    /// For an ephemeral member that was removed.
    pub(crate) fn removed(cluster: &ClusterView) -> Rebuild {
        Rebuild::of(cluster, Cause::Removed { drained: !cluster.state().holds(cluster.node) })
    }

    fn of(cluster: &ClusterView, cause: Cause) -> Rebuild {
        Rebuild {
            node: cluster.node,
            cluster: cluster.id,
            address: cluster.address.clone(),
            peers: peers(cluster),
            security: cluster.pool.security().clone(),
            cause,
        }
    }

    /// For a member whose start has failed.
    ///
    /// # Errors
    /// That failure, unless it is corruption and the options allow a rebuild.
    pub(crate) fn after(self, error: Error, options: &NodeConfig) -> Result<Rebuild> {
        match error.kind() {
            Kind::Corruption if options.rebuild && !self.peers.is_empty() => Ok(Rebuild { cause: Cause::Corrupt(error), ..self }),
            Kind::Corruption if options.rebuild => Err(error.with("remedy", "rebuild also needs the addresses of other members in join (--join)")),
            Kind::Corruption => Err(error.with("remedy", "if the other nodes have a quorum, start this one with rebuild and join (--rebuild --join ADDRESS), or replace it if it is an instance of a service; otherwise keep its directory, and see docs/recovery.md#lost-quorum")),
            _ => Err(error),
        }
    }

    /// Joins under a new id in the member's place, then sets the old files aside. The cluster accepts that only if every
    /// group has a quorum without the member; until then nothing changes. Returns the configuration to start with.
    pub(crate) async fn replace(
        self,
        directory: Arc<Directory>,
        mut config: NodeConfig,
        env: &Environment,
        waiting: &Waiting,
        deadline: Instant,
    ) -> Result<NodeConfig> {
        let cause = match &self.cause {
            Cause::OldCopy => Rejection::RolledBack.error(),
            Cause::Corrupt(error) => error.duplicate(),
            Cause::Removed { .. } => {
                Error::invalid_argument("the node was removed from the cluster")
            }
        };
        tracing::warn!(node = %self.node, "{cause}; rejoining under a new id");
        if self.peers.is_empty() && config.join.is_empty() {
            return Err(cause);
        }
        config.former = Some((self.cluster, self.peers));
        let identity = Identity::new(env);
        let client =
            kvcore_rpc::Identity { cluster: Some(self.cluster), ..kvcore_rpc::Identity::default() };
        let pool = Pool::with_security(client, None, &config.limits, env.clone(), self.security);
        pool.set_cluster_name(config.cluster_name.clone());
        let joiner = Joiner {
            node: identity.node,
            address: &self.address,
            config: &config,
            pool: &pool,
            env,
            waiting,
        };
        let http = config.http_listen.as_deref().map(|text| listen_address("http_listen", text));
        let http = http.and_then(Result::ok);
        let joined = match self.cause {
            Cause::Corrupt(_) => {
                let join = config.join.join(",");
                waiting.set(format_args!("a member to rebuild this node from join=`{join}`"));
                let checking =
                    check_address(&pool, &config.join, (self.node, &self.address), deadline);
                answering_probes(http, checking).await
            }
            _ => Ok(()),
        };
        let joined = match joined {
            Ok(()) => {
                let joining = async { joiner.join_or_bootstrap(&mut { deadline }, None).await };
                answering_probes(http, Box::pin(joining)).await
            }
            Err(error) => Err(error),
        };
        pool.close().await;
        joined.map_err(|error| {
            let message = match self.cause {
                Cause::Removed { .. } => format!("{cause} and could not rejoin; start the other members and keep them running, or delete the data directory if that cluster is gone"),
                Cause::Corrupt(_) => format!("the data directory is corrupt ({cause}) and cannot be rebuilt from the other nodes; start them all, or see docs/recovery.md#lost-quorum"),
                Cause::OldCopy => format!(
                    "the data directory is an old copy and cannot be rebuilt from the other nodes; start them all, \
                     or accept the loss of later writes by stopping all nodes and deleting their {PEERS}"
                ),
            };
            Error::new(error.kind(), message).because(error)
        })?;
        let removed = matches!(self.cause, Cause::Removed { .. });
        let drained = matches!(self.cause, Cause::Removed { drained: true });
        blocking(move || {
            // Only the latest files are kept, so that a crash loop does not fill the disk.
            if removed {
                directory.delete_old()?;
            }
            directory.set_aside(self.node)?;
            identity.save(directory.path())?;
            if drained { directory.delete_old() } else { Ok(()) }
        })
        .await?;
        if !drained {
            tracing::warn!(
                "the old files are kept as *.old-{}; delete them once the cluster is healthy",
                self.node
            );
        }
        Ok(config)
    }
}

/// Checks that a join at this address would replace the member. At another one it would be an additional member, and the
/// cluster would not check that it can do without the old one.
async fn check_address(
    pool: &Pool,
    peers: &[String],
    (node, address): (NodeId, &str),
    deadline: Instant,
) -> Result<()> {
    for peer in peers.iter().cycle() {
        let routes = pool.address_peer(peer).call(message::Route {}.into(), REQUEST_TIMEOUT).await;
        match routes.and_then(message::Routes::try_from) {
            Ok(routes) => {
                let moved = routes
                    .members
                    .iter()
                    .find(|member| member.node == node.0 && member.address != address);
                return moved.map_or(Ok(()), |member| {
                    let message = "the member has another address; rebuild it there, or first remove it with `distkv remove`";
                    Err(Error::invalid_argument(message).with("node", node).with("member_address", &member.address))
                });
            }
            Err(error) if Instant::now() + PAUSE >= deadline => return Err(error),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
    Err(Error::invalid_argument("a rebuild needs addresses to join"))
}
