//! Starts a node: its data directory, listener, storage and background tasks.

mod first;

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use kvcore_archive::{Head, Standing};
use kvcore_rpc::Pool;
use kvcore_runtime::{Restarts, blocking, blocking_in_place};
use kvcore_state::metadata::{self, is_stopping};
use kvcore_types::config::NodeConfig;
use kvcore_types::{Environment, Error, GroupId, Kind, Result, level};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::archive;
use super::bootstrap::bootstrap_cluster;
use super::drain::{self, Drain};
use super::incarnation;
use super::joiner::Joiner;
use super::listen::{Listening, listen};
use super::readiness::Readiness;
use super::rebuild::{Cause, Rebuild};
use super::running::{HandlersGuard, Node, Slot};
use super::storage::{close, close_after_error, release};
use super::waiting::Waiting;
use super::{other_services, peers, readiness, settings, tasks};
use crate::context::{Core, Departure};
use crate::service::coordination::sweeper;
use crate::shared_cache;
use crate::storage::Storage;
use crate::storage::directory::{self, Directory, PEERS};
use crate::storage::identity::{ClusterMembership, Identity};
use crate::storage::network::with_recorded_settings;
use crate::storage::space;

/// The resources acquired during start-up. They are released if it fails.
struct Startup {
    directory: Option<Arc<Directory>>,
    identity: Identity,
    /// Whether the identity was loaded from disk.
    identity_loaded: bool,
    listen: SocketAddr,
    http: Option<SocketAddr>,
    address: String,
    pool: Pool,
    handlers: HandlersGuard,
    config: NodeConfig,
    env: Environment,
    waiting: Waiting,
    /// The members that a founder waits for before it is ready. A recovery may have done without some.
    expected: Option<u16>,
    /// The number of the stop in the archive's final record, if the node resumes as a member after one.
    final_stop: Option<u64>,
}

/// How a start continues after a failure.
enum StartOver {
    Rebuilt(Box<Rebuild>),
    /// The node's cluster has ended, and the archive has all that a successor needs from the node.
    AsNew,
}

/// What a start waits for while it needs no other node.
const DISK: &str = "the data directory to be opened and its log to be read";

/// The lower bound on the in-flight budget, so that a request of the maximum size fits.
const MIN_IN_FLIGHT_BYTES: usize = 24 * 1024 * 1024;

impl Node {
    /// Starts a node without a supervisor.
    #[cfg(test)]
    pub(crate) async fn start(config: NodeConfig, env: Environment) -> Result<Node> {
        let mut slot = Slot::default();
        Node::start_in(&mut slot, config, env, &Arc::default(), &Restarts::default()).await?;
        slot.node.ok_or_else(|| Error::internal("the started node is missing"))
    }

    /// Starts a node; returns when it is a member of a cluster and can serve. The node is in `slot` as soon as it can get
    /// replicas, so that a caller that cancels the start can still drain it.
    ///
    /// # Errors
    /// `InvalidArgument`, `WrongCluster`, `Unavailable`, `Corruption`, `StorageFull`, `Unsupported`, `Internal`.
    pub(super) async fn start_in(
        slot: &mut Slot,
        config: NodeConfig,
        env: Environment,
        drain: &Arc<Drain>,
        restarts: &Restarts,
    ) -> Result<()> {
        config.validate()?;
        let waiting = Waiting::new(DISK);
        waiting.during(Node::start_or_rebuild(slot, config, env, drain, restarts, &waiting)).await
    }

    async fn start_or_rebuild(
        slot: &mut Slot,
        config: NodeConfig,
        env: Environment,
        drain: &Arc<Drain>,
        restarts: &Restarts,
        waiting: &Waiting,
    ) -> Result<()> {
        let mut config = blocking(move || with_recorded_settings(config)).await?;
        let mut deadline = Instant::now() + config.start_timeout;
        Box::pin(peers::choose_addresses(&mut config, waiting, deadline)).await?;
        let mut rebuilt = false;
        loop {
            let startup =
                Startup::acquire(config.clone(), env.clone(), waiting.clone(), restarts, rebuilt)
                    .await?;
            let pool = startup.pool.clone();
            let handlers = startup.handlers.0.clone();
            let directory = startup.directory.clone();
            let member = startup.rebuild_parameters();
            let mut start_over = None;
            let error = match startup.build(slot, deadline, &mut start_over, drain).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            handlers.close();
            pool.close().await;
            let (rebuild, directory) = match (start_over, member, directory) {
                (Some(StartOver::AsNew), ..) => {
                    config.former = None;
                    rebuilt = false;
                    deadline = Instant::now() + config.start_timeout;
                    continue;
                }
                (Some(StartOver::Rebuilt(rebuild)), _, Some(directory)) => (*rebuild, directory),
                (None, Some(member), Some(directory)) => (member.after(error, &config)?, directory),
                _ => return Err(error),
            };
            let cluster = rebuild.cluster;
            match rebuild.replace(directory.clone(), config.clone(), &env, waiting, deadline).await
            {
                Ok(rejoined) => {
                    config = rejoined;
                    rebuilt = true;
                }
                Err(_) if Box::pin(archive::has_ended(&config, cluster)).await => {
                    blocking(move || directory::mark_obsolete(directory.path())).await?;
                    config.former = None;
                    rebuilt = false;
                    deadline = Instant::now() + config.start_timeout;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Starts answering requests, and starts the tasks.
    async fn serve(
        &mut self,
        membership: &ClusterMembership,
        monitor: space::SpaceMonitor,
    ) -> Result<()> {
        let core = &self.core;
        core.cluster.pool.incarnations().report(core.disk.storage.log_sequence.clone());
        self.handlers.0.open(core.clone());
        if let Some(bootstrap) = &membership.bootstrap {
            bootstrap_cluster(&core.cluster, &core.options, bootstrap.clone(), membership.level)
                .await?;
        }
        tasks::spawn_all(&mut self.tasks, core, monitor, self.handlers.0.clone());
        Ok(())
    }
}

impl Startup {
    /// Locks the directory and binds the ports. `rebuilt` is whether its identity has just joined.
    async fn acquire(
        mut config: NodeConfig,
        env: Environment,
        waiting: Waiting,
        restarts: &Restarts,
        rebuilt: bool,
    ) -> Result<Startup> {
        // In-flight requests count against the memory limit.
        let share = usize::try_from(config.storage.memory_limit / 4).unwrap_or(usize::MAX);
        config.limits.inflight_bytes =
            config.limits.inflight_bytes.min(share.max(MIN_IN_FLIGHT_BYTES));
        let directory = config.data_dir.as_deref().map(Directory::lock).transpose()?.map(Arc::new);
        let identity = match &directory {
            Some(directory) => {
                shared_cache::wait_for_earlier(directory.path()).await;
                blocking_in_place(|| directory.discard_if_obsolete(&env))?;
                directory.check_restored().and_then(|()| Identity::load(directory.path()))?
            }
            None => None,
        };
        let identity_loaded = identity.is_some();
        let joining =
            identity.as_ref().is_some_and(|identity| identity.membership.is_none()) && !rebuilt;
        if joining && directory.as_ref().is_some_and(|locked| locked.path().join(PEERS).exists()) {
            // A rebuild was interrupted. A directory that belonged to a cluster never creates one.
            config.bootstrap = false;
            config.bootstrap_expect = None;
        }
        // If an earlier join of an ephemeral node succeeded unnoticed, that id has been removed by now.
        let identity = identity.filter(|_| !(joining && config.ephemeral));
        let identity = identity.unwrap_or_else(|| Identity::new(&env));
        directory.iter().try_for_each(|directory| directory.check_tls(&config))?;
        let Listening { bound, http, address, pool, handlers } =
            listen(&config, &identity, &env, restarts).await?;
        handlers.show_progress(waiting.progress.clone());
        let handlers = HandlersGuard(handlers);
        Ok(Startup {
            directory,
            identity,
            identity_loaded,
            listen: bound,
            http,
            address,
            pool,
            handlers,
            expected: config.bootstrap_expect,
            final_stop: None,
            config,
            env,
            waiting,
        })
    }

    /// Sets `start_over` if it fails because peers have seen a later state of the directory, or have removed an ephemeral node.
    async fn build(
        mut self,
        slot: &mut Slot,
        mut deadline: Instant,
        start_over: &mut Option<StartOver>,
        drain: &Arc<Drain>,
    ) -> Result<()> {
        let resumed = self.identity.membership.is_some();
        if let (Some(membership), Some(directory)) = (&self.identity.membership, &self.directory)
            && membership.needs_full_stop()
        {
            let joiner = self.joiner();
            Box::pin(joiner.check_full_stop(membership.cluster, directory.path(), deadline))
                .await?;
            deadline = Instant::now() + self.config.start_timeout;
        }
        Box::pin(self.check_not_ended(start_over, drain)).await?;
        let (membership, storage) = match self.identity.membership.clone() {
            Some(membership) => Box::pin(self.resume(membership)).await?,
            None => match Box::pin(self.first_start(&mut deadline)).await {
                Ok(joined) => joined,
                Err(error) => {
                    // Its former cluster may have ended meanwhile.
                    Box::pin(self.check_not_ended(start_over, drain)).await?;
                    return Err(error);
                }
            },
        };
        let storage = Arc::new(storage);
        let built = self.joiner().build_core(&membership, storage.clone(), resumed).await;
        let (core, monitor) = match built {
            Ok(built) => built,
            Err(error) => return Err(close_after_error(storage, error).await),
        };
        // If the start fails, stopping the node would wait for this reference.
        drop(storage);
        let node = slot.node.insert(Node {
            core,
            handlers: self.handlers,
            listen: self.listen,
            http: self.http,
            tasks: JoinSet::new(),
            directory: self.directory,
        });
        let started = async {
            let core = node.core.clone();
            let restarts = core.cluster.pool.restarts();
            settings::check_plain_open(&core.cluster.state(), core.cluster.node, &core.options)?;
            self.waiting.set(readiness::awaited_members(&core.cluster));
            if resumed && core.options.cluster_name.is_some() {
                other_services::check_members(&core.cluster).await?;
            }
            if let Some(rejection) = incarnation::announce(&core.cluster).await {
                *start_over =
                    Some(StartOver::Rebuilt(Rebuild::rejected(&core.cluster, rejection)?.into()));
                return Err(rejection.error());
            }
            if resumed {
                Box::pin(archive::claim_before_serving(&core, &self.waiting, deadline)).await?;
            }
            archive::resume(&core, self.final_stop).await?;
            node.serve(&membership, monitor).await?;
            if core.options.ephemeral {
                node.tasks.spawn(restarts.supervise(
                    "drain",
                    (core.clone(), drain.clone()),
                    |(core, drain)| drain::run(core.clone(), drain.clone()).boxed(),
                ));
            }
            // After a final record it finds a quorum or starts over, unless it is only to finish its drain.
            let may_lack_quorum =
                resumed && (self.final_stop.is_none() || drain.time_left().is_some());
            readiness::started(&core, may_lack_quorum, &self.waiting, deadline).await?;
            sweeper::after_start(&core.service).await;
            let bootstrapped = !resumed && membership.bootstrap.is_some();
            let expected = self.expected.filter(|_| bootstrapped);
            let mut readiness = Readiness::new(&core, node.handlers.0.clone(), expected);
            self.waiting.set("the expected nodes to join and replicas to be copied; `distkv status` shows the progress");
            readiness.wait(&core.disk, &core.departed, (!resumed).then_some(deadline)).await?;
            node.tasks.spawn(
                restarts.supervise("readiness", readiness, |readiness| readiness.run().boxed()),
            );
            Ok(())
        };
        let started = started.await;
        if let Some(node) = slot.node.as_ref().filter(|_| started.is_err()) {
            let Core { cluster, options, departed, .. } = &*node.core;
            if cluster.process.archive.as_ref().is_some_and(|archive| archive.get().is_obsolete) {
                *start_over = Some(StartOver::AsNew);
            } else if options.ephemeral && matches!(*departed.borrow(), Some(Departure::Removed)) {
                *start_over = Some(StartOver::Rebuilt(Rebuild::removed(cluster).into()));
            }
            // The start-up error is more useful than any error from stopping.
            drop(slot.stop().await);
        }
        started
    }

    /// Fails if the cluster that this node has belonged to has stopped without it, or has a successor. An ephemeral node then starts
    /// over as a new one, unless it may have writes that the archive lacks.
    async fn check_not_ended(
        &mut self,
        start_over: &mut Option<StartOver>,
        drain: &Drain,
    ) -> Result<()> {
        let own = self.identity.membership.as_ref().map(|membership| membership.cluster);
        let Some(cluster) = own.or(self.config.former.as_ref().map(|former| former.0)) else {
            return Ok(());
        };
        let (cause, is_needed) = match archive::standing_at_start(&self.config, cluster).await {
            Some(Standing::Own(head)) if head.is_final() => {
                if self.resumes_stop(&head, drain).await? {
                    let is_logged = is_stopping(head.stop()) && self.config.ephemeral;
                    self.final_stop = is_logged.then(|| head.stop());
                    return Ok(());
                }
                (Error::new(Kind::WrongCluster, "the node's cluster has stopped"), false)
            }
            Some(Standing::Ended(cause)) => (cause, false),
            Some(Standing::Superseded(cause)) => (cause, self.holds_data().await?),
            Some(Standing::Own(_) | Standing::Empty) | None => return Ok(()),
        };
        if let Some(locked) = self.directory.clone() {
            if is_needed || !self.config.ephemeral {
                return Err(cause.with("data_dir", locked.path().display()));
            }
            blocking(move || directory::mark_obsolete(locked.path())).await?;
        }
        *start_over = self.config.ephemeral.then_some(StartOver::AsNew);
        Err(cause)
    }

    /// Whether the node continues as a member of a cluster that has a final record. One with data does, because the stop may
    /// yet be cancelled. So does the next host of a drained shared store, whose processes are finishing their requests.
    async fn resumes_stop(&self, head: &Head, drain: &Drain) -> Result<bool> {
        let is_draining = self.identity.membership.is_some() && drain.time_left().is_some();
        if is_draining || !self.config.ephemeral {
            return Ok(true);
        }
        if is_stopping(head.stop()) {
            return Ok(self.identity.membership.is_some() && self.holds_data().await?);
        }
        let locked = self.directory.clone();
        blocking(move || locked.map_or(Ok(false), |dir| directory::is_marked_final(dir.path())))
            .await
    }

    /// Whether the directory has a replica of a partition that is not known to have moved away.
    async fn holds_data(&self) -> Result<bool> {
        if self.directory.is_none() {
            return Ok(false);
        }
        let storage = Arc::new(self.open_storage().await?);
        let engine = storage.engine();
        let state = blocking(move || metadata::stored(engine.view()?.as_ref())).await;
        let state = state.unwrap_or_default();
        let holds_data = storage.tags().iter().any(|tag| match tag.group {
            GroupId::Partition(id) => !state.retired(id, self.identity.node, tag.replica),
            GroupId::Metadata => false,
        });
        close(storage.clone()).await.and(release(storage).await)?;
        Ok(holds_data)
    }

    /// The parameters for a rebuild, if the directory belongs to a member.
    fn rebuild_parameters(&self) -> Option<Rebuild> {
        Some(Rebuild {
            node: self.identity.node,
            cluster: self.identity.membership.as_ref()?.cluster,
            address: self.address.clone(),
            peers: self.config.join.clone(),
            security: self.pool.security().clone(),
            cause: Cause::OldCopy,
        })
    }

    fn joiner(&self) -> Joiner<'_> {
        Joiner {
            node: self.identity.node,
            address: &self.address,
            config: &self.config,
            pool: &self.pool,
            env: &self.env,
            waiting: &self.waiting,
        }
    }

    /// Opens the storage, and loads what the node knows of its peers' directories.
    async fn open(&self) -> Result<Storage> {
        let directory = self.directory.clone();
        let peers = blocking(move || Ok(directory.map(|locked| incarnation::load(locked.path()))));
        let peers = peers.await?;
        let storage = self.open_storage().await?;
        if let Some(peers) = peers {
            peers.start(self.identity.node, &self.pool, &storage, &self.env);
        }
        Ok(storage)
    }

    /// Opens it on a blocking thread, since log recovery may take seconds.
    async fn open_storage(&self) -> Result<Storage> {
        self.waiting.set(DISK);
        let directory = self.directory.clone();
        let config = self.config.storage.clone();
        let seed = self.env.entropy.next_u64();
        let (storage, _directory) = blocking(move || {
            let path = directory.as_deref().map(Directory::path);
            if let Some(path) = path {
                space::release_reserve_if_full(path, &config)?;
            }
            let storage = Storage::open(path, &config, seed)?;
            // If the start was cancelled, this order closes the storage before unlocking the directory.
            Ok((storage, directory))
        })
        .await?;
        Ok(storage)
    }

    /// Called only once the node is a member, so that a failed first start does not leave it requiring TLS.
    async fn record_tls(&self) -> Result<()> {
        let (Some(directory), options) = (self.directory.clone(), self.config.clone()) else {
            return Ok(());
        };
        blocking(move || directory.record_tls(&options)).await
    }

    /// Opens the storage of a member.
    async fn resume(&self, membership: ClusterMembership) -> Result<(ClusterMembership, Storage)> {
        self.joiner().check_cluster_id(membership.cluster).await?;
        self.directory.as_deref().map_or(Ok(()), Storage::check)?;
        // Write after opening, which frees space on a full disk.
        let storage = self.open().await?;
        let recorded = async {
            self.record_tls().await?;
            self.record_full_stop(membership).await
        };
        match recorded.await {
            Ok(membership) => Ok((membership, storage)),
            Err(error) => Err(close_after_error(Arc::new(storage), error).await),
        }
    }

    /// Locks all earlier releases out of a directory that is too old for a rolling upgrade.
    async fn record_full_stop(&self, membership: ClusterMembership) -> Result<ClusterMembership> {
        let Some(directory) = self.directory.clone().filter(|_| membership.needs_full_stop())
        else {
            return Ok(membership);
        };
        let upgraded = ClusterMembership { level: level::SUPPORTED, ..membership };
        let identity = Identity { node: self.identity.node, membership: Some(upgraded.clone()) };
        blocking(move || identity.save(directory.path())).await?;
        tracing::info!("the data directory is upgraded; earlier releases can no longer open it");
        Ok(upgraded)
    }
}
