//! Starts a node: its data directory, listener, storage and background tasks.
//!
//! Storage opens before the node joins, so a node that cannot store data never becomes a member.
//! The node id is saved before the join request, so a retry after a lost response uses the same id.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::archive::{self, Recovery};
use super::bootstrap::{Joiner, bootstrap_cluster};
use super::drain::{self, Drain};
use super::incarnation;
use super::initial_state::Founder;
use super::listen::{Listening, listen};
use super::readiness::Readiness;
use super::rebuild::{Cause, Rebuild};
use super::running::{HandlersGuard, Node, Slot};
use super::storage::{close, close_after_error, release};
use super::waiting::Waiting;
use super::{other_services, peers, readiness, settings, tasks};
use crate::node::context::{Core, Departure};
use crate::node::service::coordination::sweeper;
use crate::node::storage::Storage;
use crate::node::storage::directory::{self, Directory, PEERS};
use crate::node::storage::identity::{ClusterMembership, Identity};
use crate::node::storage::network::with_recorded_settings;
use crate::node::storage::space;
use crate::raft::{blocking, blocking_in_place};
use crate::rpc::Pool;
use crate::tasks::Restarts;
use crate::types::config::NodeOptions;
use crate::types::{Environment, Error, GroupId, Kind, Result};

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
    config: NodeOptions,
    env: Environment,
    waiting: Waiting,
}

/// How a start continues after a failure.
enum StartOver {
    Rebuilt(Box<Rebuild>),
    /// Another cluster has taken over the archive, and the node has no data of the old one.
    AsNew,
}

/// What a start waits for while it needs no other node.
const DISK: &str = "the data directory to be opened and its log to be read";

/// The lower bound on the in-flight budget, so that a request of the maximum size fits.
const MIN_IN_FLIGHT_BYTES: usize = 24 * 1024 * 1024;

impl Node {
    /// Starts a node; returns when it is a member of a cluster and can serve.
    ///
    /// # Errors
    /// `InvalidArgument`, `WrongCluster`, `Unavailable`, `Corruption`, `StorageFull`, `Unsupported`,
    /// `Internal`. Nothing is left running then.
    pub async fn start(config: impl Into<NodeOptions>, env: Environment) -> Result<Node> {
        let mut slot = Slot::default();
        Node::start_in(&mut slot, config.into(), env, &Arc::default(), &Restarts::default())
            .await?;
        slot.node.ok_or_else(|| Error::internal("the started node is missing"))
    }

    /// As [`start`](Node::start). The node is in `slot` as soon as it can get replicas, so that a caller that cancels the start
    /// can still drain it.
    pub(super) async fn start_in(
        slot: &mut Slot,
        config: NodeOptions,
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
        config: NodeOptions,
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
            let (pool, handlers, directory) =
                (startup.pool.clone(), startup.handlers.0.clone(), startup.directory.clone());
            let (member, mut start_over) = (startup.rebuild_parameters(), None);
            let error = match startup.build(slot, deadline, &mut start_over, drain).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            handlers.close();
            pool.close().await;
            let (rebuild, directory) = match (start_over, member, directory) {
                (Some(StartOver::AsNew), ..) => {
                    (config.former, rebuilt) = (None, false);
                    deadline = Instant::now() + config.start_timeout;
                    continue;
                }
                (Some(StartOver::Rebuilt(rebuild)), _, Some(directory)) => (*rebuild, directory),
                (None, Some(member), Some(directory)) => (member.after(error, &config)?, directory),
                _ => return Err(error),
            };
            config = rebuild.replace(directory, config, &env, waiting, deadline).await?;
            rebuilt = true;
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
        mut config: NodeOptions,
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
                blocking_in_place(|| directory.discard_if_obsolete(&env))?;
                directory.check_restored().and_then(|()| Identity::load(directory.path()))?
            }
            None => None,
        };
        let identity_loaded = identity.is_some();
        let joining = identity.as_ref().is_some_and(|it| it.membership.is_none()) && !rebuilt;
        if joining && directory.as_ref().is_some_and(|it| it.path().join(PEERS).exists()) {
            // A rebuild was interrupted. A directory that belonged to a cluster never creates one.
            (config.bootstrap, config.bootstrap_expect) = (false, None);
        }
        // If an earlier join of an ephemeral node succeeded unnoticed, that id has been removed by now.
        let identity = identity.filter(|_| !(joining && config.ephemeral));
        let identity = identity.unwrap_or_else(|| Identity::new(&env));
        directory.iter().try_for_each(|directory| directory.check_tls(&config))?;
        let Listening { bound, http, address, pool, handlers } =
            listen(&config, &identity, &env, restarts).await?;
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
        Box::pin(self.check_not_superseded(start_over)).await?;
        let (membership, storage) = match self.identity.membership.clone() {
            Some(membership) => {
                self.joiner().check_cluster_id(membership.cluster).await?;
                let directory = self.directory.as_deref();
                directory.map_or(Ok(()), Storage::check)?;
                // Record TLS after opening, which frees space on a full disk.
                let storage = self.open().await?;
                match self.record_tls().await {
                    Ok(()) => (membership, storage),
                    Err(error) => return Err(close_after_error(Arc::new(storage), error).await),
                }
            }
            None => Box::pin(self.first_start(&mut deadline)).await?,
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
            settings::check_plain_open(&core.cluster, &core.options)?;
            self.waiting.set(readiness::awaited_members(&core.cluster));
            if resumed && core.options.cluster_name.is_some() {
                other_services::check_members(&core.cluster).await?;
            }
            if let Some(rejection) = incarnation::announce(&core.cluster).await {
                *start_over =
                    Some(StartOver::Rebuilt(Rebuild::rejected(&core.cluster, rejection)?.into()));
                return Err(rejection.error());
            }
            archive::resume(&core).await?;
            node.serve(&membership, monitor).await?;
            if core.options.ephemeral {
                node.tasks.spawn(restarts.supervise(
                    "drain",
                    (core.clone(), drain.clone()),
                    |(core, drain)| drain::run(core.clone(), drain.clone()).boxed(),
                ));
            }
            readiness::started(&core, resumed, &self.waiting, deadline).await?;
            sweeper::after_start(&core.service).await;
            let bootstrapped = !resumed && membership.bootstrap.is_some();
            let expected = core.options.bootstrap_expect.filter(|_| bootstrapped);
            let mut readiness = Readiness::new(&core, node.handlers.0.clone(), expected);
            self.waiting.set("the expected nodes to join and replicas to be copied; `distkv status` shows the progress");
            readiness.wait(&core.disk, &core.departed, (!resumed).then_some(deadline)).await?;
            node.tasks.spawn(restarts.supervise("readiness", readiness, |it| it.run().boxed()));
            Ok(())
        };
        let started = started.await;
        if let Some(node) = slot.node.as_ref().filter(|_| started.is_err()) {
            let Core { cluster, options, departed, .. } = &*node.core;
            if cluster.process.archive.as_ref().is_some_and(|it| it.get().is_obsolete) {
                *start_over = Some(StartOver::AsNew);
            } else if options.ephemeral && matches!(*departed.borrow(), Some(Departure::Removed)) {
                *start_over = Some(StartOver::Rebuilt(Rebuild::removed(cluster).into()));
            }
            // The start-up error is more useful than any error from stopping.
            drop(slot.stop().await);
        }
        started
    }

    /// Fails if another cluster has taken over the archive of the one that this node has belonged to.
    async fn check_not_superseded(&self, start_over: &mut Option<StartOver>) -> Result<()> {
        let own = self.identity.membership.as_ref().map(|it| it.cluster);
        let Some(cluster) = own.or(self.config.former.as_ref().map(|it| it.0)) else {
            return Ok(());
        };
        let Some(cause) = archive::superseded(&self.config, cluster).await else { return Ok(()) };
        if let Some(locked) = self.directory.clone() {
            let storage = Arc::new(self.open().await?);
            let holds_data = storage.tags().iter().any(|tag| tag.group != GroupId::Metadata);
            close(storage.clone()).await.and(release(storage).await)?;
            if holds_data || !self.config.ephemeral {
                return Err(cause.with("data_dir", locked.path().display()));
            }
            blocking(move || directory::mark_obsolete(locked.path())).await?;
        }
        *start_over = self.config.ephemeral.then_some(StartOver::AsNew);
        Err(cause)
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

    /// Opens the storage on a blocking thread, since log recovery may take seconds.
    async fn open(&self) -> Result<Storage> {
        self.waiting.set(DISK);
        let directory = self.directory.clone();
        let (config, seed) = (self.config.storage.clone(), self.env.entropy.next_u64());
        let (storage, peers, _directory) = blocking(move || {
            let path = directory.as_deref().map(Directory::path);
            if let Some(path) = path {
                space::release_reserve_if_full(path, &config)?;
            }
            let storage = Storage::open(path, &config, seed)?;
            let peers = path.map(incarnation::load);
            // If the start was cancelled, this order closes the storage before unlocking the directory.
            Ok((storage, peers, directory))
        })
        .await?;
        if let Some(peers) = peers {
            peers.start(self.identity.node, &self.pool, &storage, &self.env);
        }
        Ok(storage)
    }

    /// Called only once the node is a member, so that a failed first start does not leave it requiring TLS.
    async fn record_tls(&self) -> Result<()> {
        let (Some(directory), options) = (self.directory.clone(), self.config.clone()) else {
            return Ok(());
        };
        blocking(move || directory.record_tls(&options)).await
    }

    /// Joins or creates a cluster, and persists the membership before it is used.
    async fn first_start(
        &mut self,
        deadline: &mut Instant,
    ) -> Result<(ClusterMembership, Storage)> {
        self.check_not_joining()?;
        // Open storage first: a node that cannot store data must not become a member, and a directory with a
        // membership but no storage is treated as having lost its data.
        let storage = self.open().await?;
        let options = self.config.clone();
        let acquired = tokio::select! {
            biased;
            acquired = self.acquire_membership(&storage, deadline) => acquired,
            never = archive::show_progress(&options, storage.directory()) => match never {},
        };
        match acquired {
            Ok(membership) => Ok((membership, storage)),
            Err(error) => Err(close_after_error(Arc::new(storage), error).await),
        }
    }

    /// A directory that has tried to join must not bootstrap: the join may have succeeded with its response lost.
    fn check_not_joining(&self) -> Result<()> {
        let config = &self.config;
        match &self.directory {
            Some(directory)
                if self.identity_loaded
                    && config.join.is_empty() && config.former.is_none()
                    && !config.bootstrap && !config.recovers()
                    && config.bootstrap_expect.is_none() =>
            {
                Err(Error::invalid_argument("the data directory was used to join a cluster; give it addresses to join, or delete it to bootstrap a new cluster",
                )
                .with("data_dir", directory.path().display()))
            }
            _ => Ok(()),
        }
    }

    async fn acquire_membership(
        &mut self,
        storage: &Storage,
        deadline: &mut Instant,
    ) -> Result<ClusterMembership> {
        if !self.identity_loaded && !storage.is_empty()? {
            return Err(Error::new(
                Kind::Corruption,
                "the data directory has lost its identity file; delete the directory to join as a new node",
            ));
        }
        // Persist the id first, so that a join whose response is lost is retried with the same id.
        if let Some(directory) = self.directory.as_ref().filter(|_| !self.config.join.is_empty()) {
            self.identity.save(directory.path())?;
        }
        let mut recovery = Recovery::new(&self.config, storage.directory(), &self.env);
        let mut membership = self.joiner().join_or_bootstrap(deadline, recovery.as_mut()).await?;
        if membership.bootstrap.is_some() {
            let founder = Founder {
                node: self.identity.node,
                storage,
                options: &self.config,
                env: &self.env,
            };
            founder.prepare(&mut membership, recovery.and_then(Recovery::into_claimed)).await?;
        }
        if self.config.archive.location.is_some() {
            *deadline = (*deadline).max(Instant::now() + self.config.start_timeout);
        }
        self.record_tls().await?;
        self.identity.membership = Some(membership.clone());
        if let Some(directory) = &self.directory {
            self.identity.save(directory.path())?;
            directory::unmark_obsolete(directory.path())?;
        }
        self.pool.set_cluster(membership.cluster);
        Ok(membership)
    }
}
