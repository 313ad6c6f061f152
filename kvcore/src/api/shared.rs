//! A data directory that several processes open at once.
//!
//! Each participant has a thread that polls the directory's `SharedFile`. The one that gets its lock runs the node. Every
//! participant, the host too, uses a thin client, whose session survives a change of host: a write that is retried across
//! a takeover is applied once. The host's client calls the node without a link.

use std::time::Duration;

use super::client::{Client, Target};
use super::config::options::ClientOptions;
use super::execution::op::Op;
use super::execution::runtime::Runtime;
use super::execution::starts;
use super::node::prepare;
use super::participant::Participant;
use super::process::system;
use super::standby::{Hosts, POLL, start_participant};
use crate::client::Router;
use crate::node::{SharedFile, Waiting, since_recovering, with_recorded_settings};
use crate::raft::blocking;
use crate::rpc::{Certificates, Identity, Pool, Security};
use crate::types::config::{NodeOptions, cluster_name};
use crate::types::{Error, Kind, Result};

/// How long an opening client waits for one published host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Opens the store in `data_dir`, which other processes of this machine may open in the same way. One of them runs the
    /// node with its own options, and all connect to it. When that process closes its client or dies, another takes over,
    /// and calls in flight are retried within their timeouts. Set `same_user_only`, as
    /// [`Settings::open_shared`](super::Settings::open_shared) does, to keep other OS users out.
    ///
    /// # Errors
    /// `InvalidArgument` without `data_dir`, or if the directory is open and not shared; `Unavailable` if the host does not
    /// answer within `start_timeout`; otherwise as [`Node::start`](super::Node::start).
    pub fn open_shared(options: NodeOptions) -> Op<Client> {
        let limits = options.limits.clone();
        open(options, ClientOptions { limits, ..ClientOptions::default() })
    }
}

/// [`Client::open_shared`], with options for the client.
pub(super) fn open(mut options: NodeOptions, client: ClientOptions) -> Op<Client> {
    if options.data_dir.is_none() {
        return Op::ready(Err(Error::invalid_argument("a shared store needs a data directory")));
    }
    let started = prepare(&mut options)
        .and_then(|()| Ok((Runtime::shared()?, start_participant(options.clone(), false)?)));
    let (runtime, (participant, hosts, waiting)) = match started {
        Ok(started) => started,
        Err(error) => return Op::ready(Err(error)),
    };
    let handle = runtime.handle().clone();
    let target = Target::SharedStore(Box::new(options.clone()));
    let (connecting, tracked) =
        starts::track(&options, Box::pin(connect(options.clone(), hosts, waiting)));
    Op::spawn_with_finalizer(&handle, connecting, move |connected| match connected {
        Ok((pool, router)) => {
            Ok(Client::routed(pool, router, target, client, runtime, Some(participant)))
        }
        Err(error) => {
            participant.stop();
            drop(tracked);
            Err(error)
        }
    })
}

/// Connects to the host, and follows it from then on.
async fn connect(
    options: NodeOptions,
    mut hosts: Hosts,
    waiting: Waiting,
) -> Result<(Pool, Router)> {
    let (name, is_service) = (options.cluster_name.clone(), options.has_network_settings());
    let options = blocking(move || with_recorded_settings(options)).await?;
    let mut security = Security {
        tls: Certificates::load(&options.tls, None).await?,
        // While a cluster moves to TLS, some of its nodes have none yet.
        allow_plaintext: options.allow_plaintext,
        // Another user could take the port of a host that has died.
        same_user_server: options.same_user_only,
        host_keys: options.data_dir.as_deref().map(SharedFile::keys),
        ..Security::default()
    };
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
            // The files may have changed while the node was starting.
            if let Ok(current) = Certificates::load(&options.tls, None).await {
                security.tls = current;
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
                Ok(router) => return Ok((pool, router)),
                Err(error) => error,
            };
            pool.close().await;
            if error.kind().is_denial() && is_service && host.yields {
                // The node that takes this one's place will accept the service's credentials.
                waiting.set(format_args!(
                    "another process to give up the node of the shared store data_dir=`{dir}`"
                ));
                drop(hosts.changed().await);
            } else if error.kind().is_denial() || cluster_name::is_mismatch(&error) {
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

/// Returns later than the node's own timeout, whose error is more specific, and which a recovery from the archive restarts.
async fn start_expired(options: &NodeOptions) {
    let limit = options.start_timeout + CONNECT_TIMEOUT;
    let mut left = limit;
    while !left.is_zero() {
        tokio::time::sleep(left).await;
        let Some(dir) = options.data_dir.clone() else { return };
        let since =
            tokio::time::timeout(CONNECT_TIMEOUT, blocking(move || Ok(since_recovering(&dir))))
                .await;
        left = limit.saturating_sub(since.ok().and_then(|it| it.ok()).flatten().unwrap_or(limit));
    }
}

/// Makes a forked child a participant of its parent's store. Call it inside a runtime.
pub(super) fn rejoin(options: &NodeOptions, router: &Router) -> Result<Participant> {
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

/// Redirects the router to each new host, until the participant's thread ends. A redirect closes the link, so it is
/// skipped if the first host is at an address that is `known`.
async fn follow(router: &Router, hosts: &mut Hosts, mut known: Vec<String>) {
    while hosts.changed().await.is_ok() {
        match &*hosts.borrow_and_update() {
            Some(Ok(host)) if known.contains(&host.address) => {}
            Some(Ok(host)) => router.redirect(host.node, &host.address),
            Some(Err(cause)) => router.set_outage(
                Error::new(Kind::Unavailable, "this process cannot take over the shared store")
                    .because(cause.duplicate()),
            ),
            None => {}
        }
        known.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::message::Route;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_tasks_of_a_client_are_restarted_after_a_panic() {
        let (dir, mut options) = (tempfile::tempdir().unwrap(), NodeOptions::default());
        (options.data_dir, options.founding.partitions) = (Some(dir.path().into()), Some(1));
        prepare(&mut options).unwrap();
        let (participant, hosts, waiting) = start_participant(options.clone(), false).unwrap();
        let (pool, router) = connect(options, hosts, waiting).await.unwrap();
        let (tasks, timeout) = (["host", "members", "routes"], Duration::from_secs(30));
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
        tokio::task::block_in_place(|| participant.stop());
    }
}
