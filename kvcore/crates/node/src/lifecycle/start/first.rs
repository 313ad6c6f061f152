//! A node's first start, in which it joins a cluster or creates one.
//!
//! Storage opens before the node joins, so a node that cannot store data never becomes a member.
//! The node id is saved before the join request, so a retry after a lost response uses the same id.

use std::sync::Arc;

use kvcore_runtime::blocking;
use kvcore_types::{Error, Kind, Result};
use tokio::time::Instant;

use super::Startup;
use crate::lifecycle::archive::{self, Recovered, Recovery};
use crate::lifecycle::initial_state::Founder;
use crate::lifecycle::storage::close_after_error;
use crate::storage::Storage;
use crate::storage::directory;
use crate::storage::identity::ClusterMembership;

impl Startup {
    /// Joins or creates a cluster, and persists the membership before it is used.
    pub(super) async fn first_start(
        &mut self,
        deadline: &mut Instant,
    ) -> Result<(ClusterMembership, Storage)> {
        self.check_not_joining()?;
        // Open storage first: a node that cannot store data must not become a member, and a directory with a
        // membership but no storage is treated as having lost its data.
        let storage = self.open().await?;
        if let Err(error) = self.check_no_lost_identity(&storage) {
            return Err(close_after_error(Arc::new(storage), error).await);
        }
        let options = self.config.clone();
        let acquired = tokio::select! {
            biased;
            acquired = self.acquire_membership(&storage, deadline) => acquired,
            never = archive::show_progress(&options, storage.directory()) => match never {},
        };
        match acquired {
            Ok(membership) => Ok((membership, storage)),
            Err(error) => {
                let error = close_after_error(Arc::new(storage), error).await;
                if let Err(second) = self.remove_unused_storage().await {
                    tracing::warn!(error = %second, "cannot remove the files of a failed first start");
                }
                Err(error)
            }
        }
    }

    fn check_no_lost_identity(&self, storage: &Storage) -> Result<()> {
        if self.identity_loaded || storage.is_empty()? {
            return Ok(());
        }
        let message = "the data directory has lost its identity file; if the other nodes have a quorum, move the directory aside to join as a new node (docs/recovery.md#lost-disk); otherwise keep it";
        Err(Error::new(Kind::Corruption, message))
    }

    /// Empties the storage of a node that has never saved an identity, because a restore would take it for a node's data.
    async fn remove_unused_storage(&self) -> Result<()> {
        let may_have_identity = self.identity_loaded
            || !self.config.join.is_empty()
            || self.identity.membership.is_some();
        let Some(locked) = self.directory.clone().filter(|_| !may_have_identity) else {
            return Ok(());
        };
        let env = self.env.clone();
        blocking(move || {
            // With the mark, the next start finishes a removal that was interrupted.
            directory::mark_obsolete(locked.path())?;
            locked.discard_if_obsolete(&env)
        })
        .await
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
                waiting: &self.waiting,
            };
            if let Some(recovery) = &recovery {
                let instances = u16::try_from(recovery.instances).ok();
                self.expected =
                    self.expected.map(|expected| expected.min(instances.unwrap_or(expected)));
            }
            let recovered = recovery.and_then(Recovery::into_claimed);
            let serves_from = recovered.as_ref().map(Recovered::serves_from);
            founder.prepare(&mut membership, recovered).await?;
            if let Some(serves_from) = serves_from {
                self.waiting.set("the leases of the archive's last cluster to end");
                tokio::time::sleep_until(serves_from).await;
            }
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
        if membership.excludes_previous_release() {
            self.pool.refuse_previous_release();
        }
        self.pool.set_cluster(membership.cluster);
        Ok(membership)
    }
}
