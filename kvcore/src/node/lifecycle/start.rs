//! Starts a node: its data directory, listener, storage and background tasks.
//!
//! Storage opens before the node joins, so a node that cannot store data never becomes a member.
//! The node id is saved before the join request, so a retry after a lost response uses the same id.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::bootstrap::{Seeker, found};
use super::incarnation;
use super::listen::{Listening, listen};
use super::readiness::Readiness;
use super::rebuild::{Cause, Rebuild};
use super::running::{Door, Node};
use super::storage::{abandon, mend};
use super::{readiness, settings, tasks};
use crate::metadata::{Metadata, MetadataOptions};
use crate::node::context::{ClusterView, Core, Departure, Disk, KvService, Presence};
use crate::node::host::Host;
use crate::node::service::coordination::sweeper;
use crate::node::storage::Storage;
use crate::node::storage::corruption::Damage;
use crate::node::storage::directory::{Directory, PEERS};
use crate::node::storage::identity::{Identity, Place};
use crate::node::storage::network::with_recorded_settings;
use crate::node::storage::space;
use crate::raft::blocking;
use crate::rpc::Pool;
use crate::types::config::NodeOptions;
use crate::types::{Error, GroupId, Kind, Result, Seam};
use crate::wal::Tag;

/// What is there before the node is: taken down again if it does not come to be.
struct Ground {
    directory: Option<Arc<Directory>>,
    identity: Identity,
    /// Whether the identity was found rather than made.
    known: bool,
    listen: SocketAddr,
    http: Option<SocketAddr>,
    address: String,
    pool: Pool,
    handlers: Door,
    config: NodeOptions,
    seam: Seam,
}

/// Bytes of requests that are let in at once, however little memory there is: one of the largest must fit.
const LEAST_IN_FLIGHT: usize = 24 * 1024 * 1024;

impl Node {
    /// Starts a node; returns when it is a member of a cluster and can serve.
    ///
    /// # Errors
    /// `InvalidArgument`, `WrongCluster`, `Unavailable`, `Corruption`, `StorageFull`, `Unsupported`,
    /// `Internal`. Nothing is left running then.
    pub async fn start(config: impl Into<NodeOptions>, seam: Seam) -> Result<Node> {
        let mut slot = None;
        Node::start_in(&mut slot, config.into(), seam).await?;
        slot.ok_or_else(|| Error::internal("the started node is missing"))
    }

    /// As [`start`](Node::start). The node is in `slot` as soon as it can get replicas, so that whoever cancels the start
    /// can still drain it.
    pub(super) async fn start_in(
        slot: &mut Option<Node>,
        config: NodeOptions,
        seam: Seam,
    ) -> Result<()> {
        config.validate()?;
        let mut config = blocking(move || with_recorded_settings(config)).await?;
        let deadline = Instant::now() + config.start_timeout;
        let mut rebuilt = false;
        loop {
            let ground = Ground::lay(config.clone(), seam.clone(), rebuilt).await?;
            let (pool, handlers, directory) =
                (ground.pool.clone(), ground.handlers.0.clone(), ground.directory.clone());
            let (member, mut start_over) = (ground.member(), None);
            let error = match ground.build(slot, deadline, &mut start_over).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            handlers.close();
            pool.close().await;
            let (rebuild, directory) = match (start_over, member, directory) {
                (Some(start_over), _, Some(directory)) => (start_over, directory),
                (None, Some(member), Some(directory)) => (member.after(error, &config)?, directory),
                _ => return Err(error),
            };
            config = rebuild.replace(directory, config, &seam, deadline).await?;
            rebuilt = true;
        }
    }

    /// Starts answering requests, and starts the tasks.
    async fn serve(&mut self, place: &Place, keeper: space::Keeper) -> Result<()> {
        let core = &self.core;
        core.cluster.pool.incarnations().report(core.disk.storage.log_sequence.clone());
        self.handlers.0.open(core.clone());
        if let Some(founding) = &place.founding {
            found(&core.cluster, &core.options, founding.clone(), place.level).await?;
        }
        tasks::spawn_all(&mut self.tasks, core, keeper, self.handlers.0.clone());
        Ok(())
    }
}

impl Ground {
    /// Takes hold of the directory and the port. `rebuilt` is whether its identity has just joined.
    async fn lay(mut config: NodeOptions, seam: Seam, rebuilt: bool) -> Result<Ground> {
        // What is under way is memory as well.
        let share = usize::try_from(config.storage.memory_limit / 4).unwrap_or(usize::MAX);
        config.limits.inflight_bytes = config.limits.inflight_bytes.min(share.max(LEAST_IN_FLIGHT));
        let directory = config.data_dir.as_deref().map(Directory::lock).transpose()?.map(Arc::new);
        let identity = match &directory {
            Some(directory) => {
                directory.check_restored().and_then(|()| Identity::load(directory.path()))?
            }
            None => None,
        };
        let known = identity.is_some();
        let joining = identity.as_ref().is_some_and(|it| it.place.is_none()) && !rebuilt;
        if joining && directory.as_ref().is_some_and(|it| it.path().join(PEERS).exists()) {
            // A rebuild was interrupted. A directory that knew a cluster never creates one.
            (config.bootstrap, config.bootstrap_expect) = (false, None);
        }
        // If an earlier join of an ephemeral node succeeded unnoticed, that id has been removed by now.
        let identity = identity.filter(|_| !(joining && config.ephemeral));
        let identity = identity.unwrap_or_else(|| Identity::new(&seam));
        directory.iter().try_for_each(|directory| directory.check_tls(&config))?;
        let Listening { bound, http, address, pool, handlers } =
            listen(&config, &identity, &seam).await?;
        let handlers = Door(handlers);
        Ok(Ground {
            directory,
            identity,
            known,
            listen: bound,
            http,
            address,
            pool,
            handlers,
            config,
            seam,
        })
    }

    /// Sets `start_over` if it fails because peers have seen a later state of the directory, or have removed an ephemeral node.
    async fn build(
        mut self,
        slot: &mut Option<Node>,
        deadline: Instant,
        start_over: &mut Option<Rebuild>,
    ) -> Result<()> {
        let resumed = self.identity.place.is_some();
        let (place, storage) = match self.identity.place.clone() {
            Some(place) => {
                self.seeker().check(place.cluster).await?;
                let directory = self.directory.as_deref();
                directory.map_or(Ok(()), Storage::check)?;
                // After opening, which makes room on a full disk.
                let storage = self.open().await?;
                match self.record_tls().await {
                    Ok(()) => (place, storage),
                    Err(error) => return Err(abandon(Arc::new(storage), error).await),
                }
            }
            None => self.settle(deadline).await?,
        };
        let storage = Arc::new(storage);
        let built = self.run(&place, storage.clone(), resumed).await;
        let (core, keeper) = match built {
            Ok(built) => built,
            Err(error) => return Err(abandon(storage, error).await),
        };
        // The node has it now. To stop a node that does not come up would wait for whoever holds it besides.
        drop(storage);
        let node = slot.insert(Node {
            core,
            handlers: self.handlers,
            listen: self.listen,
            http: self.http,
            tasks: JoinSet::new(),
            directory: self.directory,
        });
        let started = async {
            let core = node.core.clone();
            settings::check_plain_open(&core.cluster, &core.options)?;
            if let Some(rejection) = incarnation::introduce(&core.cluster).await {
                *start_over = Some(Rebuild::rejected(&core.cluster, rejection)?);
                return Err(rejection.error());
            }
            node.serve(&place, keeper).await?;
            readiness::started(
                &core.cluster,
                &core.host,
                &core.disk,
                &core.departed,
                &core.options,
                resumed,
                deadline,
            )
            .await?;
            sweeper::after_start(&core.service).await;
            let founder = !resumed && place.founding.is_some();
            let expected = core.options.bootstrap_expect.filter(|_| founder);
            let mut readiness = Readiness::new(
                core.cluster.clone(),
                core.host.clone(),
                node.handlers.0.clone(),
                expected,
            );
            readiness.wait(&core.disk, &core.departed, (!resumed).then_some(deadline)).await?;
            node.tasks.spawn(readiness.run().boxed());
            Ok(())
        };
        let started = started.await;
        if let Some(node) = slot.take_if(|_| started.is_err()) {
            let Core { cluster, options, departed, .. } = &*node.core;
            if options.ephemeral && matches!(*departed.borrow(), Some(Departure::Removed)) {
                *start_over = Some(Rebuild::removed(cluster));
            }
            // The reason for stopping says more than what stopping might add.
            drop(node.stop().await);
        }
        started
    }

    /// What a rebuild needs to know, if the directory is a member's.
    fn member(&self) -> Option<Rebuild> {
        Some(Rebuild {
            node: self.identity.node,
            cluster: self.identity.place.as_ref()?.cluster,
            address: self.address.clone(),
            peers: self.config.join.clone(),
            security: self.pool.security().clone(),
            cause: Cause::OldCopy,
        })
    }

    fn seeker(&self) -> Seeker<'_> {
        Seeker {
            node: self.identity.node,
            address: &self.address,
            config: &self.config,
            pool: &self.pool,
            seam: &self.seam,
        }
    }

    /// Opens the storage. Reading the log back may take seconds, so it has a thread of its own.
    async fn open(&self) -> Result<Storage> {
        let directory = self.directory.clone();
        let (config, seed) = (self.config.storage.clone(), self.seam.entropy.next_u64());
        let (storage, peers, _directory) = blocking(move || {
            let path = directory.as_deref().map(Directory::path);
            if let Some(path) = path {
                space::make_room(path, &config)?;
            }
            let storage = Storage::open(path, &config, seed)?;
            let peers = path.map(incarnation::load);
            // If nobody waits any more, the storage is closed before the directory is free.
            Ok((storage, peers, directory))
        })
        .await?;
        if let Some(peers) = peers {
            peers.start(self.identity.node, &self.pool, &storage, &self.seam);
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

    /// Finds a place in a cluster; it is on disk before anything is built on it.
    async fn settle(&mut self, deadline: Instant) -> Result<(Place, Storage)> {
        self.check_intent()?;
        // The storage before the place: a node that cannot keep anything must not become a member, and
        // a directory that has a place but no storage has lost it.
        let storage = self.open().await?;
        match self.take_place(&storage, deadline).await {
            Ok(place) => Ok((place, storage)),
            Err(error) => Err(abandon(Arc::new(storage), error).await),
        }
    }

    /// A directory that was used to look for a cluster is not used to found one: the node's id may have
    /// been let in although the answer was lost.
    fn check_intent(&self) -> Result<()> {
        let config = &self.config;
        match &self.directory {
            Some(directory)
                if self.known
                    && config.join.is_empty() && config.former.is_none()
                    && !config.bootstrap
                    && config.bootstrap_expect.is_none() =>
            {
                Err(Error::new(
                    Kind::InvalidArgument,
                    "the data directory was used to join a cluster; give it addresses to join, or delete it to bootstrap a new cluster",
                )
                .with("data_dir", directory.path().display()))
            }
            _ => Ok(()),
        }
    }

    async fn take_place(&mut self, storage: &Storage, deadline: Instant) -> Result<Place> {
        if !self.known && !storage.is_empty()? {
            return Err(Error::new(
                Kind::Corruption,
                "the data directory has lost its identity file; delete the directory to join as a new node",
            ));
        }
        // The id goes to disk before it is told to anybody: a join whose answer is lost is asked for
        // again under the same id.
        if let Some(directory) = self.directory.as_ref().filter(|_| !self.config.join.is_empty()) {
            self.identity.save(directory.path())?;
        }
        let place = self.seeker().find(deadline).await?;
        self.record_tls().await?;
        self.identity.place = Some(place.clone());
        if let Some(directory) = &self.directory {
            self.identity.save(directory.path())?;
        }
        self.pool.set_cluster(place.cluster);
        Ok(place)
    }

    async fn metadata(&self, place: &Place, storage: &Storage) -> Result<Metadata> {
        let tag = Tag { group: GroupId::Metadata, replica: place.metadata };
        Metadata::start(MetadataOptions {
            replica: place.metadata,
            log: storage.log(tag)?,
            engine: storage.engine(),
            pool: self.pool.clone(),
            staging: storage.staging(),
            timers: self.config.timers.clone(),
        })
        .await
    }

    /// Starts the metadata replica.
    async fn run(
        &self,
        place: &Place,
        storage: Arc<Storage>,
        resumed: bool,
    ) -> Result<(Arc<Core>, space::Keeper)> {
        let node = self.identity.node;
        let damage = Arc::new(Damage::load(storage.directory())?);
        // What is held back is given back before anything needs it.
        let (keeper, space) = space::Keeper::new(&storage)?;
        let metadata = match self.metadata(place, &storage).await {
            // What was opened failed at once, as when merging comes upon a damaged file.
            Err(error) if storage.failure().is_some() => {
                tracing::error!(%error, "disk failure; reopening storage");
                mend(&storage, &damage).await?;
                self.metadata(place, &storage).await?
            }
            started => started?,
        };
        let host = Host::new(
            node,
            self.config.config.clone(),
            self.pool.clone(),
            storage.clone(),
            self.seam.clone(),
            damage,
            metadata.clone(),
        )?;
        let cluster = Arc::new(ClusterView {
            id: place.cluster,
            node,
            address: self.address.clone(),
            timers: self.config.timers.clone(),
            pool: self.pool.clone(),
            metadata,
            presence: Presence::new(&self.config, !resumed),
            vitals: Mutex::default(),
            leader_backoff: Mutex::default(),
            round_trips: Mutex::default(),
            policy_confirmed: Mutex::default(),
        });
        let (stalled, corrupt_metadata) = (AtomicBool::new(false), AtomicBool::new(false));
        let disk = Arc::new(Disk { storage, space, stalled, corrupt_metadata });
        let (options, host) = (Arc::new(self.config.clone()), Arc::new(host));
        let core = Arc::new(Core {
            service: KvService {
                options: options.clone(),
                cluster: cluster.clone(),
                host: host.clone(),
                disk: disk.clone(),
                outbox: Default::default(),
                leases_expired: Default::default(),
                seam: self.seam.clone(),
            },
            options,
            cluster,
            host,
            disk,
            departed: watch::Sender::new(None),
            poll_rate: Default::default(),
            backups: Default::default(),
            quotas: Default::default(),
            sampler: Default::default(),
            compaction: Default::default(),
            inspecting: Default::default(),
            counters: Default::default(),
            seam: self.seam.clone(),
        });
        Ok((core, keeper))
    }
}
