//! Dispatches requests from links, the gRPC gateway and the in-process client.
//!
//! Invariant: every request passes `Handlers::handle`, which authorizes it before anything else, and then times and
//! audits it. Raft messages are also refused from removed nodes and other clusters.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use kvcore_rpc::message::{self, reply, request};
use kvcore_rpc::operation::{Description, Needs, Priority, describe, weight};
use kvcore_rpc::{Answer, Caller, ClusterTime, Handler, Monitored, Origin, waits};
use kvcore_runtime::blocking;
use kvcore_state::metadata::Change;
use kvcore_types::access::Principal;
use kvcore_types::level;
use kvcore_types::log_limit::LogLimit;
use kvcore_types::{Budget, ClusterId, Error, Kind, NodeId, Owner, Result};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

use super::archive_gate::ArchiveGate;
use super::audit::{self, AdminAction};
use super::authorization::{authorize, node_only, user_name};
use super::join::admit;
use super::overview::Overview;
use super::ping::pong;
use super::raft_messages::{confirm, replicate};
use super::read_reservations::ReadReservations;
use super::routes::routes;
use super::{backup, cache, forwarding, key_groups, kv, operator, snapshots};
use crate::admin;
use crate::admin::{access, checks, upgrade};
use crate::context::{Core, Departure};
use crate::metrics::{InFlight, Metrics, Requests};
use crate::replicas::quiescence;

/// The node's request handler. Returns `Unavailable` before startup and after shutdown.
pub(crate) struct Handlers {
    core: RwLock<Option<Arc<Core>>>,
    in_flight: Budget,
    reservations: ReadReservations,
    readiness: watch::Sender<bool>,
    availability: watch::Sender<bool>,
    probed: OnceLock<()>,
    /// How far the start has come with the archive's data.
    start_progress: OnceLock<Arc<Mutex<Option<String>>>>,
    /// Set when the node stops serving: why it stopped by itself, or `None` if it was closed.
    stopped: OnceLock<Option<Departure>>,
    metrics: Metrics,
    created: Instant,
    denials: LogLimit<20>,
    /// Separate, so that anonymous callers cannot displace the denials of known users.
    failed_logins: LogLimit<20>,
    /// Held during a scrape, which occupies a blocking thread even after its caller has left.
    scraping: Arc<tokio::sync::Mutex<()>>,
    overview: Arc<Overview>,
}

impl Handlers {
    /// Creates the handlers of a node that has not started. `inflight_bytes` limits the memory of concurrent requests.
    pub(crate) fn new(inflight_bytes: usize) -> Result<Handlers> {
        let readiness = watch::Sender::new(false);
        Ok(Handlers {
            metrics: Metrics::new()?,
            created: Instant::now(),
            denials: LogLimit::default(),
            failed_logins: LogLimit::default(),
            scraping: Arc::default(),
            overview: Arc::default(),
            core: RwLock::default(),
            in_flight: Budget::new(inflight_bytes),
            reservations: ReadReservations::default(),
            readiness,
            availability: watch::Sender::new(false),
            probed: OnceLock::new(),
            start_progress: OnceLock::new(),
            stopped: OnceLock::new(),
        })
    }

    /// Starts dispatching requests to `core`.
    pub(crate) fn open(&self, core: Arc<Core>) {
        *self.core.write() = Some(core);
    }

    /// Sets the results of the health probes. A closed node stays unready.
    pub(crate) fn set_ready(&self, ready: bool, can_serve: bool) {
        // The lock is held to the end, so that this cannot overwrite what a concurrent `close` publishes.
        let core = self.core.read();
        for (probe, passes) in [(&self.readiness, ready), (&self.availability, can_serve)] {
            let passes = passes && core.is_some();
            probe.send_if_modified(|current| std::mem::replace(current, passes) != passes);
        }
    }

    /// Whether the HTTP port has had a readiness probe.
    pub(crate) fn was_probed(&self) -> bool {
        self.probed.get().is_some()
    }

    /// Tells callers of this progress while the node is starting.
    pub(crate) fn show_progress(&self, progress: Arc<Mutex<Option<String>>>) {
        self.start_progress.get_or_init(|| progress);
    }

    /// Rejects all further requests.
    pub(crate) fn close(&self) {
        self.stopped.get_or_init(|| None);
        *self.core.write() = None;
        self.readiness.send_replace(false);
        self.availability.send_replace(false);
    }

    /// Closes the handlers, and reports `departure` as the cause in later errors.
    pub(crate) fn close_with_cause(&self, departure: Departure) {
        self.stopped.get_or_init(|| Some(departure));
        self.close();
    }

    fn not_serving(&self) -> Error {
        let error = Error::not_serving;
        match self.stopped.get() {
            None => Error::still_starting(self.start_progress()),
            Some(None) => error("it was stopped; restart it or use another node"),
            Some(Some(Departure::Removed)) => {
                error("it was removed from the cluster; use another node")
            }
            Some(Some(Departure::Damaged(cause))) => {
                error("it has failed").because(Error::new(Kind::Corruption, cause.clone()))
            }
        }
    }

    /// Subscribes to the node's readiness.
    pub(crate) fn readiness(&self) -> watch::Receiver<bool> {
        self.readiness.subscribe()
    }

    /// Subscribes to whether any partition is available through the node.
    pub(crate) fn availability(&self) -> watch::Receiver<bool> {
        self.availability.subscribe()
    }

    /// Authorizes a request and returns the running node.
    pub(super) fn authorize(
        &self,
        origin: &Origin,
        request: &mut request::Body,
    ) -> Result<Arc<Core>> {
        let core = self.core.read().clone().ok_or_else(|| self.not_serving())?;
        authorize(&core.cluster, &origin.principal, request)
            .map_err(|error| self.record_denial(origin.ip, describe(request).name.text, error))?;
        Ok(core)
    }

    /// Counts and logs an error if it is a denial.
    fn record_denial(&self, from: Option<IpAddr>, operation: &str, error: Error) -> Error {
        if error.kind().is_denial() {
            self.metrics.count_denial(error.kind());
            let limit = if error.kind() == Kind::Unauthenticated {
                &self.failed_logins
            } else {
                &self.denials
            };
            if let Some(suppressed) = limit.admit(self.created.elapsed()) {
                audit::denied(from, operation, &error, suppressed);
            }
        }
        error
    }

    fn dispatch(
        &self,
        core: Arc<Core>,
        timer: &mut Option<InFlight>,
        caller: &Arc<Caller>,
        request: request::Body,
        timeout: Duration,
    ) -> Result<Answer> {
        let Description { permission, priority, .. } = describe(&request);
        if matches!(permission, Needs::Member) {
            check_member(core.cluster.id, &core.cluster.state().removed, caller)?;
        }
        // Requests between nodes are exempt, because Raft messages deliver the metadata that a joining node lacks.
        if !matches!(permission, Needs::Member | Needs::Node)
            && !matches!(request, request::Body::Execute(_))
        {
            core.cluster.check_joined()?;
        }
        let gate = ArchiveGate::of(&core, &request, timeout);
        Ok(match request {
            request::Body::Execute(mut execute) => {
                let permit = self.in_flight.take_for(Owner(execute.owner), weight(&execute))?;
                let cache = cache::admit_reader(&core, &caller.origin, &mut execute);
                // Timed in place, which saves an allocation on the hot path.
                let timer = timer.take();
                let poller = (priority == Priority::Poll).then(|| caller.clone());
                Box::pin(waits::measured(async move {
                    let timeout = match poller {
                        Some(caller) => core.poll_rate.queue(&caller, timeout).boxed().await,
                        None => timeout,
                    };
                    let mut executed = match execute.snapshot {
                        Some(_) => {
                            snapshots::reads::run(&core, execute, permit, timeout).boxed().await
                        }
                        None => kv::run(&core.service, execute, permit, timeout).await,
                    };
                    if let Some(gate) = gate {
                        let failure = executed.as_ref().err().map(Error::kind);
                        executed = gate.pass(&core, failure).await.and(executed);
                    }
                    if let Some(timer) = timer {
                        timer.finish(executed.as_ref().err().map(Error::kind));
                    }
                    executed.map(|executed| message::Executed { cache, ..executed }.into())
                }))
            }
            request => {
                let gated = gate.map(|gate| (gate, core.clone()));
                let answer = serve(core, &self.metrics.requests, caller, request, timeout)?;
                let Some((gate, core)) = gated else { return Ok(answer) };
                Box::pin(async move {
                    let reply = answer.await;
                    gate.pass(&core, reply.as_ref().err().map(Error::kind)).await.and(reply)
                })
            }
        })
    }
}

impl Handler for Handlers {
    fn start_progress(&self) -> Option<String> {
        self.start_progress.get()?.lock().clone()
    }

    fn handle(
        &self,
        caller: &Arc<Caller>,
        mut request: request::Body,
        timeout: Duration,
    ) -> Answer {
        let failed = |error| std::future::ready(Err(error)).boxed();
        let origin = &caller.origin;
        let core = match self.authorize(origin, &mut request) {
            Ok(core) => core,
            Err(error) => return failed(error),
        };
        // Only the node that the caller contacted does this, so that a forwarded request is not counted twice.
        if let (None, request::Body::Execute(execute)) =
            (origin.forwarded_for(&request), &mut request)
        {
            origin.connection.iter().for_each(|connection| connection.count_request());
            if let Err(error) =
                core.quotas.admit(&core.cluster.state().quotas, origin.user.as_ref(), execute)
            {
                self.metrics.quota_refusals.inc();
                return failed(error);
            }
            core.sampler.record(origin, execute, &core.env);
            // The caller's own value is ignored, or it could use another owner's share of the limits.
            execute.owner = origin.owner.0;
            execute.in_process = origin.connection.is_none();
            if !origin.principal.may_be_node() {
                execute.witnesses.clear();
            }
            if let Some(message::execute::Operation::Reserve(reserve)) = &mut execute.operation {
                self.reservations.restrict(&core.cluster, origin, reserve);
            }
        }
        let description = describe(&request);
        let operation = description.name.text;
        let timed = !core.options.disable_request_metrics;
        let mut timer =
            timed.then(|| self.metrics.requests.begin(caller, &description, timeout)).flatten();
        let action = match description.permission {
            Needs::AdminAudited(audit)
            | Needs::BackupAudited(audit)
            | Needs::NodeAudited(audit)
            | Needs::WriteAudited(_, audit) => {
                let user = user_name(&core.cluster.state(), &origin.principal);
                Some(AdminAction::begin(user, origin.ip, audit))
            }
            _ => None,
        };
        // The permission may be revoked while a poll waits.
        let recheck = (description.priority == Priority::Poll && !origin.principal.may_be_node())
            .then(|| (core.clone(), origin.principal.clone(), request.clone()));
        let mut answer = self
            .dispatch(core, &mut timer, caller, request, timeout)
            .unwrap_or_else(|error| failed(self.record_denial(origin.ip, operation, error)));
        if let Some((core, principal, mut request)) = recheck {
            answer = answer
                .map(move |reply| authorize(&core.cluster, &principal, &mut request).and(reply))
                .boxed();
        }
        if let Some(action) = action {
            answer = answer.inspect(|result| action.finish(result.as_ref().err())).boxed();
        }
        if let Some(timer) = timer {
            answer = answer
                .inspect(|result| timer.finish(result.as_ref().err().map(Error::kind)))
                .boxed();
        }
        answer
    }

    fn authenticate(&self, principal: Result<Principal>, ip: Option<IpAddr>) -> Result<Origin> {
        let known = principal.and_then(|principal| {
            let mut user = None;
            // Nodes connect to each other before they serve.
            if !principal.may_be_node() {
                let core = self.core.read().clone().ok_or_else(|| self.not_serving())?;
                // Accept a known user even if the policy is unconfirmed, so that its requests can wait for that.
                if core.cluster.state().policy.rights(&principal).is_err() {
                    authorize(&core.cluster, &principal, &mut message::Route {}.into())?;
                }
                user = Some(Arc::<str>::from(user_name(&core.cluster.state(), &principal)));
            }
            let owner = user.as_deref().map_or(Owner::NONE, Owner::user);
            Ok(Origin { principal, ip, owner, user, connection: None })
        });
        known.map_err(|error| self.record_denial(ip, "connect", error))
    }

    fn time(&self) -> Option<ClusterTime> {
        self.core.read().as_ref().map(|core| core.cluster.pool.time().clone())
    }

    fn cache(&self) -> Option<kvcore_cache::Reader> {
        Some(self.core.read().as_ref()?.host.cache.as_ref()?.reader())
    }

    fn count_rejection(&self) {
        self.metrics.rejections.inc();
    }

    fn relay(
        &self,
        caller: &Caller,
        to: NodeId,
        request: request::Body,
        timeout: Duration,
    ) -> Result<Answer> {
        if !caller.origin.principal.may_be_node() {
            return Err(self.record_denial(caller.origin.ip, "relay", node_only()));
        }
        let no_route = || Error::new(Kind::Unavailable, "no route to the node").with("node", to);
        let core = self.core.read().clone().ok_or_else(no_route)?;
        // The destination sees this node as the caller, so the caller is checked here.
        check_member(core.cluster.id, &core.cluster.state().removed, caller)
            .map_err(|error| no_route().because(error))?;
        let peer = core.cluster.pool.node(to);
        // One relay at most.
        if !peer.connected() {
            return Err(no_route());
        }
        Ok(Box::pin(peer.call(request, timeout).map_err(forwarding::closed_to_unavailable)))
    }
}

impl Monitored for Handlers {
    fn is_live(&self) -> bool {
        self.stopped.get().is_none()
    }

    fn is_ready(&self) -> bool {
        *self.readiness.borrow()
    }

    fn can_serve(&self) -> bool {
        *self.availability.borrow()
    }

    fn probed(&self) {
        self.probed.get_or_init(|| ());
        if let Some(core) = self.core.read().as_ref().filter(|_| self.can_serve()) {
            core.cluster.process.surplus.lock().note_passed_probe();
        }
    }

    fn metrics(&self) -> BoxFuture<'static, Result<String>> {
        let metrics = self.metrics.clone();
        let core = self.core.read().clone();
        let ready = self.is_ready();
        let render = move |guard| {
            blocking(move || {
                let _guard = guard;
                metrics.render(core.as_deref(), ready)
            })
        };
        self.scraping.clone().lock_owned().then(render).boxed()
    }

    fn overview(&self) -> BoxFuture<'static, Result<String>> {
        let core = self.core.read().clone().ok_or_else(|| self.not_serving());
        let overview = self.overview.clone();
        let requests = self.metrics.requests.clone();
        let core = core.and_then(|core| core.cluster.check_joined().map(|()| core));
        async move { overview.json(&*core?, &requests).await }.boxed()
    }
}

/// Serves a request that is not routed to a partition.
fn serve(
    core: Arc<Core>,
    requests: &Requests,
    caller: &Caller,
    request: request::Body,
    timeout: Duration,
) -> Result<Answer> {
    Ok(match request {
        request::Body::Append(_)
        | request::Body::AskVote(_)
        | request::Body::SnapshotChunk(_)
        | request::Body::SnapshotInstall(_)
        | request::Body::ReadIndex(_)
        | request::Body::AskReadLease(_)
        | request::Body::RevokeReadLease(_)
        | request::Body::HandOver(_) => replicate(&core.cluster, &core.host, &core.disk, request)?,
        request::Body::Execute(_) => return Err(Error::internal("the operation was not routed")),
        request::Body::Backup(args) => {
            async_reply(
                async move { backup::serve(&core.service, &core.backups, args, timeout).await },
            )
        }
        request::Body::ReadSnapshot(args) => {
            let owner = caller.origin.owner;
            async_reply(async move { snapshots::serve(&core, owner, args, timeout).await })
        }
        request::Body::Colocate(args) => {
            async_reply(
                async move { key_groups::request::serve(&core.service, args, timeout).await },
            )
        }
        request::Body::Operate(args) => {
            async_reply(async move { operator::serve(&core, args, timeout).await })
        }
        request::Body::Route(_) => ready_reply(routes(&core.cluster, &core.host)?.into()),
        request::Body::Describe(args) => async_reply(async move {
            admin::describe(&core.cluster, &core.host, &core.disk, args).await
        }),
        request::Body::Plan(args) => {
            async_reply(
                async move { admin::plan(&core.cluster, &core.host, &core.disk, args).await },
            )
        }
        request::Body::Manage(args) => {
            async_reply(async move { admin::manage(&core.cluster, args, timeout).await })
        }
        request::Body::Check(args) => {
            async_reply(
                async move { checks::check(&core, args.without.map(NodeId), timeout).await },
            )
        }
        request::Body::Upgrade(args) => async_reply(async move {
            upgrade::run(&core.cluster, &core.disk, args.finalize, timeout).await
        }),
        request::Body::ChangeAccess(args) => {
            async_reply(async move { access::change(&core.cluster, args, timeout).await })
        }
        request::Body::ListAccess(_) => {
            async_reply(async move { access::list(&core.cluster).await })
        }
        request::Body::SyncAccess(_) => Box::pin(async move {
            access::sync(&core.cluster).await.map(|()| message::AccessSynced {}.into())
        }),
        request::Body::PrepareLevel(args) => Box::pin(async move {
            upgrade::prepare(&core.disk, level::known(args.level)?).await?;
            Ok(message::LevelPrepared {}.into())
        }),
        request::Body::Confirm(args) => ready_reply(confirm(&core.host, &args).into()),
        request::Body::Quiesce(args) => {
            ready_reply(reply::Body::Quiesced(quiescence::handle_request(&core.host, &args)))
        }
        request::Body::Ping(ping) if ping.links => {
            let pong = pong(&core, requests, caller, &ping);
            Box::pin(async move { Ok(checks::with_probe_results(&core, pong).await.into()) })
        }
        request::Body::Ping(ping) => ready_reply(pong(&core, requests, caller, &ping).into()),
        request::Body::Join(join) => {
            async_reply(async move { admit(&core.cluster, join, timeout).await })
        }
        request::Body::Propose(propose) => Box::pin(async move {
            let change = Change::decode(&propose.command)?;
            let outcome = core.cluster.metadata.decide(&change).await?.encode()?;
            Ok(reply::Body::Proposed(message::Proposed { outcome }))
        }),
    })
}

fn async_reply<T: Into<reply::Body> + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Answer {
    Box::pin(work.map_ok(T::into))
}

fn ready_reply(reply: reply::Body) -> Answer {
    Box::pin(std::future::ready(Ok(reply)))
}

/// Rejects clients, nodes of other clusters and removed nodes, which may be unaware of their removal. A link opened
/// before its node joined carries no cluster id.
fn check_member(cluster: ClusterId, removed: &BTreeSet<NodeId>, caller: &Caller) -> Result<()> {
    let same_cluster = caller.cluster.is_none_or(|theirs| theirs == cluster);
    match caller.node {
        // This is no denial to audit, because every node that leaves sends some requests before it learns of its removal.
        Some(node) if same_cluster && removed.contains(&node) => {
            let message = "the calling node was removed from the cluster; use another node";
            Err(Error::new(Kind::Unavailable, message).with("node", node))
        }
        Some(_) if same_cluster => Ok(()),
        _ => Err(Error::new(
            Kind::PermissionDenied,
            "only members of the cluster may send this request",
        )),
    }
}

#[cfg(test)]
#[path = "dispatch_test.rs"]
pub(crate) mod tests;
