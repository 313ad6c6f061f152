//! A data directory that several processes open at once.
//!
//! Each participant has a thread that polls the directory's `SharedFile`. The one that gets its lock runs the node. Every
//! participant, the host too, uses a thin client, whose session survives a change of host: a write that is retried across
//! a takeover is applied once. The host's client calls the node without a link.
//!
//! `recovered` moves the client to the cluster that the node joins after a recovery.

mod recovered;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use kvcore_client::Router;
use kvcore_node::{SharedFile, Waiting, since_recovering, with_recorded_settings};
use kvcore_rpc::{Certificates, Identity, Pool, Security};
use kvcore_runtime::blocking;
use kvcore_types::config::NodeConfig;
use kvcore_types::{ClusterId, Error, Kind, Reason, Result};

use self::recovered::Follower;
use super::client::{Client, Target};
use super::config::client_options::ClientOptions;
use super::config::digest::Digest;
use super::execution::op::Op;
use super::execution::runtime::{Runtime, enter};
use super::execution::starts;
use super::node::prepare;
use super::participant::{Hosts, Participant, warn_unless_closed};
use super::process::system;
use super::standby::{POLL, start_participant};

/// How long an opening client waits for one published host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Opens the store in `data_dir`, which other processes of this machine may open in the same way. One of them runs the
    /// node with its own options, and all connect to it. When that process closes its client or dies, another takes over,
    /// and calls in flight are retried within their timeouts.
    ///
    /// # Errors
    /// `InvalidArgument` without `data_dir`, if the directory is open and not shared, or if a setting differs from
    /// the host's; `Unavailable` if the host does not
    /// answer within `start_timeout`; otherwise as [`Node::start`](super::Node::start).
    pub fn open_shared(options: NodeConfig) -> Op<Client> {
        let limits = options.limits.clone();
        open(options, ClientOptions { limits, ..ClientOptions::default() }, Opener::Program)
    }
}

/// Which process opens a store.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Opener {
    Program,
    /// One that was handed its parent's client. A drain does not wait for it to stop, because only the parent is signalled.
    Child,
}

/// [`Client::open_shared`], with options for the client.
pub(super) fn open(mut options: NodeConfig, client: ClientOptions, opener: Opener) -> Op<Client> {
    if options.data_dir.is_none() {
        return Op::ready(Err(Error::invalid_argument("a shared store needs a data directory")));
    }
    let started = prepare(&mut options).and_then(|()| {
        Ok((Runtime::shared()?, start_participant(options.clone(), opener == Opener::Child)?))
    });
    let (runtime, (participant, hosts, waiting)) = match started {
        Ok(started) => started,
        Err(error) => return Op::ready(Err(error)),
    };
    let handle = runtime.handle().clone();
    let (connecting, tracked) =
        starts::track(&options, Box::pin(connect(options.clone(), hosts, waiting)));
    Op::spawn_with_finalizer(&handle, connecting, move |connected| match connected {
        Ok((pool, router)) => {
            Ok(client_of_store(pool, router, options, client, runtime, participant))
        }
        Err(error) => {
            warn_unless_closed(participant.stop());
            drop(tracked);
            Err(error)
        }
    })
}

/// Connects to the host, and follows it from then on.
async fn connect(
    options: NodeConfig,
    mut hosts: Hosts,
    waiting: Waiting,
) -> Result<(Pool, Router)> {
    let name = options.cluster_name.clone();
    let is_service = options.has_network_settings();
    let given = options.clone();
    let read = move || Ok((Digest::new(&options), with_recorded_settings(options)?));
    let (digest, options) = blocking(read).await?;
    let mut security = security_of(&options).await?;
    let mut failure = None;
    let dir = options.data_dir.as_deref().unwrap_or("".as_ref()).display();
    let connecting = async {
        loop {
            let host = match hosts.wait_for(Option::is_some).await.as_deref() {
                Ok(Some(Ok(host))) => host.clone(),
                Ok(Some(Err(error))) => return Err(error.duplicate()),
                _ => return Err(Error::internal("the thread of the shared store has ended")),
            };
            waiting.set(format_args!(
                "the node of the shared store to answer address=`{}` data_dir=`{dir}`",
                host.address
            ));
            // The recorded settings and the certificates may have changed while the node was starting.
            let given = given.clone();
            if let Ok(recorded) = blocking(move || with_recorded_settings(given)).await
                && let Ok(current) = security_of(&recorded).await
            {
                security = current;
            }
            let identity = Identity { cluster: Some(host.cluster), ..Identity::default() };
            let pool = Pool::with_security(
                identity,
                None,
                &options.limits,
                system::environment(),
                security.clone(),
            );
            pool.set_cluster_name(name.clone());
            let connected = tokio::select! {
                connected = Router::connect(pool.clone(), vec![host.address], CONNECT_TIMEOUT) => connected,
                Ok(()) = hosts.changed() => Err(Error::new(Kind::Unavailable, "the host has changed")),
            };
            let error = match connected {
                // A host that yields leaves the node to this process, whose settings then apply.
                Ok(router) if host.yields && (is_service || digest.extends(&host.settings)) => {
                    return Ok((pool, router));
                }
                Ok(router) => {
                    if let Err(refusal) = digest.check(&host.settings) {
                        pool.close().await;
                        return Err(refusal);
                    }
                    return Ok((pool, router));
                }
                Err(error) => error,
            };
            pool.close().await;
            if error.kind().is_denial() && is_service && host.yields {
                // The node that takes this one's place will accept the service's credentials.
                waiting.set(format_args!(
                    "another process to give up the node of the shared store data_dir=`{dir}`"
                ));
                drop(hosts.changed().await);
            } else if (error.kind().is_denial() || error.is_for(Reason::ClusterNamesDiffer))
                && is_current(host.cluster, &options).await
            {
                return Err(error);
            }
            failure = Some(error);
            tokio::time::sleep(POLL).await;
        }
    };
    let connected = tokio::select! {
        biased;
        connected = waiting.during(connecting) => Some(connected),
        () = start_expired(&options) => None,
    };
    let Some(connected) = connected else {
        let cause = match *hosts.borrow() {
            Some(_) => {
                "the process that hosts the shared store does not answer; check that it is not stopped or in another network namespace"
            }
            None => {
                "the node of the shared store has not started; the process that runs it logs the cause, unless that process is stopped"
            }
        };
        let error = Error::new(Kind::Unavailable, cause);
        return Err(failure.into_iter().fold(error, Error::because));
    };
    let (pool, router) = connected?;
    spawn_follow(&router, hosts, Vec::new());
    Ok((pool, router))
}

async fn security_of(options: &NodeConfig) -> Result<Security> {
    Ok(Security {
        tls: Certificates::load(&options.tls, None).await?,
        // While a cluster moves to TLS, some of its nodes have none yet.
        allow_plaintext: options.allow_plaintext,
        // Another user could take the port of a host that has died.
        same_user_server: options.checks_os_user(),
        host_keys: options.data_dir.as_deref().map(SharedFile::keys),
        ..Security::default()
    })
}

/// Whether the cluster that a host has published is that of the directory. It is not while the node starts again as a new one,
/// and the directory then records no settings to connect with.
async fn is_current(cluster: ClusterId, options: &NodeConfig) -> bool {
    let dir = options.data_dir.clone().unwrap_or_default();
    let joined = blocking(move || Ok(SharedFile::cluster_of(&dir))).await;
    joined.is_ok_and(|joined| joined == Some(cluster))
}

/// Returns later than the node's own timeout, whose error is more specific, and which a recovery from the archive restarts.
async fn start_expired(options: &NodeConfig) {
    let limit = options.start_timeout + CONNECT_TIMEOUT;
    let mut left = limit;
    while !left.is_zero() {
        tokio::time::sleep(left).await;
        let Some(dir) = options.data_dir.clone() else { return };
        let since =
            tokio::time::timeout(CONNECT_TIMEOUT, blocking(move || Ok(since_recovering(&dir))))
                .await;
        left = limit.saturating_sub(
            since.ok().and_then(|recovering| recovering.ok()).flatten().unwrap_or(limit),
        );
    }
}

/// Makes a forked child a participant of its parent's store. Call it inside a runtime.
pub(super) fn rejoin(options: &NodeConfig, router: &Router) -> Result<Participant> {
    let (participant, hosts, _) = start_participant(options.clone(), true)?;
    spawn_follow(router, hosts, router.endpoints());
    Ok(participant)
}

fn spawn_follow(router: &Router, hosts: Hosts, known: Vec<String>) {
    let state = (router.clone(), hosts, Some(known));
    tokio::spawn(router.restarts().supervise("host", state, |(router, hosts, known)| {
        if known.is_none() {
            // A panic may have interrupted the last change.
            hosts.mark_changed();
        }
        Box::pin(follow(router, hosts, known.take().unwrap_or_default()))
    }));
}

/// Redirects the router to each new host, until the participant's thread ends or the host is in another cluster. A
/// redirect closes the link, so it is skipped if the first host is at an address that is `known`.
async fn follow(router: &Router, hosts: &mut Hosts, mut known: Vec<String>) {
    while hosts.changed().await.is_ok() {
        match &*hosts.borrow_and_update() {
            Some(Ok(host)) if host.cluster != router.cluster() => return,
            Some(Ok(host)) if known.contains(&host.address) => {}
            Some(Ok(host)) => router.redirect(host.node, &host.address),
            Some(Err(cause)) => router.set_outage(
                Error::new(Kind::Unavailable, "the shared store has no working node")
                    .because(cause.duplicate()),
            ),
            None => {}
        }
        known.clear();
    }
}

/// A client of a shared store, which continues in the new cluster if the store's node joins a recovered one.
pub(super) fn client_of_store(
    pool: Pool,
    router: Router,
    config: NodeConfig,
    options: ClientOptions,
    runtime: Arc<Runtime>,
    participant: Participant,
) -> Client {
    let handle = runtime.handle().clone();
    let hosted = participant.node.clone();
    let hosts = participant.hosts.clone();
    let target = Target::SharedStore(Box::new(config));
    let client = Client::routed(pool, router, target, options, runtime, Some(participant));
    if let Some(follower) = Follower::new(&client, hosted, hosts)
        && let Some(_entered) = enter(&handle)
    {
        client.inner().spawn_follower(follower.run().boxed());
    }
    client
}

/// How a client of a shared store secures its links. Blocks on the file system.
pub(super) fn store_security(config: &NodeConfig) -> Result<Security> {
    let recorded = with_recorded_settings(config.clone())?;
    Ok(Security {
        tls: Certificates::read(&recorded.tls, None)?,
        allow_plaintext: recorded.allow_plaintext,
        same_user_server: recorded.checks_os_user(),
        host_keys: recorded.data_dir.as_deref().map(SharedFile::keys),
        ..Security::default()
    })
}

#[cfg(test)]
mod tests {
    use kvcore_rpc::message::Route;
    use kvcore_types::config::NodeConfig;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_tasks_of_a_client_are_restarted_after_a_panic() {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig { data_dir: Some(dir.path().into()), ..NodeConfig::default() };
        let mut options = config;
        options.founding.partitions = Some(1);
        prepare(&mut options).unwrap();
        let (participant, hosts, waiting) = start_participant(options.clone(), false).unwrap();
        let (pool, router) = connect(options, hosts, waiting).await.unwrap();
        let tasks = ["host", "members", "routes"];
        let timeout = Duration::from_secs(30);
        // The restart of the first redirects the router, which starts the last.
        tasks.iter().rev().for_each(|task| pool.restarts().inject_panic(task));
        let restarted = async {
            while pool.restarts().recent() != tasks || pool.restarts().running() != tasks[..2] {
                tokio::time::sleep(POLL).await;
            }
            // The redirect closes the link, and a peer does not retry as a client does.
            let host = pool.address_peer(&router.endpoints()[0]);
            while let Err(error) = host.call(Route {}.into(), timeout).await {
                assert_eq!(error.kind(), Kind::Unavailable, "{error}");
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(timeout, restarted).await.unwrap();
        tokio::task::block_in_place(|| participant.stop()).unwrap();
    }
}
