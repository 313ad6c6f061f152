//! Decides whether a node that creates a cluster may take over the archive, and claims it.
//!
//! The state is downloaded and checked before the claim, so an archive that cannot be restored is left as it is.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kvcore_archive::backup::{Header, Reader, RestoreOptions, revision_at};
use kvcore_archive::{
    Archive, Claim, Epoch, Head, NextRecord, Point, Position, SILENCE, show_time,
};
use kvcore_raft::offline;
use kvcore_runtime::blocking;
use kvcore_state::metadata::State;
use kvcore_state::partition::SavedChanges;
use kvcore_types::config::NodeConfig;
use kvcore_types::{ClusterId, Environment, Error, Kind, PartitionId, Result, Revision};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::lease::SUCCESSOR_WAIT;
use super::silence::{POLL_INTERVAL, Silence};
use crate::lifecycle::waiting::{Waiting, warn};
use crate::offline::restore::Plan;
use crate::saved_changes;

/// A starting node's view of the archive.
pub(in crate::lifecycle) struct Recovery {
    /// Opened only when no cluster answers, so that it cannot keep the node from joining one.
    archive: Option<Archive>,
    options: NodeConfig,
    env: Environment,
    /// The id of the cluster that this node would create.
    cluster: ClusterId,
    scratch: PathBuf,
    silence: Silence,
    is_silent: bool,
    /// When the archive was last read, and its head if that may be claimed.
    polled: Option<(Instant, Result<Option<Head>>)>,
    claimed: Option<Recovered>,
    /// How many instances had answered at the claim.
    pub(in crate::lifecycle) instances: usize,
}

/// A claimed epoch, and the state that its cluster starts with.
pub(in crate::lifecycle) struct Recovered {
    pub(in crate::lifecycle) epoch: Epoch,
    pub(in crate::lifecycle) data: Mutex<Option<(Plan, Reader)>>,
    /// Set if an earlier cluster was lost before it had archived any state. Its revisions and fencing tokens are below this.
    pub(in crate::lifecycle) first_revision: Option<Revision>,
    archive: Archive,
    point: Option<Point>,
    /// When the leases of the predecessor have ended.
    serves_from: Instant,
}

impl Recovery {
    /// `None` unless the node has an archive and may create a cluster. `dir` is its locked directory.
    pub(in crate::lifecycle) fn new(
        options: &NodeConfig,
        dir: Option<&Path>,
        env: &Environment,
    ) -> Option<Recovery> {
        let may_bootstrap = options.former.is_none()
            && (options.join.is_empty() || options.bootstrap || options.bootstrap_expect.is_some());
        (may_bootstrap && options.archive.location.is_some()).then(|| Recovery {
            archive: None,
            options: options.clone(),
            env: env.clone(),
            cluster: ClusterId(env.next_u128().max(1)),
            scratch: dir.map_or_else(std::env::temp_dir, Path::to_owned),
            silence: Silence::new(dir),
            is_silent: false,
            polled: None,
            claimed: None,
            instances: 0,
        })
    }

    /// Reads the archive, at most once in each interval. Succeeds if it may be claimed.
    pub(in crate::lifecycle) async fn observe(&mut self) -> Result<()> {
        if self.polled.as_ref().is_none_or(|(at, _)| at.elapsed() >= POLL_INTERVAL) {
            let began = Instant::now();
            let head = self.claimable().await;
            self.polled = Some((began, head));
        }
        match &self.polled {
            Some((_, Err(error))) => Err(error.duplicate()),
            _ => Ok(()),
        }
    }

    /// Whether the last reading shows that no member of the archive's cluster has anything newer to give.
    pub(in crate::lifecycle) fn has_ended(&self) -> bool {
        let head = self.polled.as_ref().and_then(|(_, head)| head.as_ref().ok()?.as_ref());
        head.is_some_and(|head| head.has_ended() || head.claim.is_by(self.cluster))
    }

    /// Whether [`observe`](Recovery::observe) has found a state to recover.
    pub(in crate::lifecycle) fn has_data(&self) -> bool {
        matches!(&self.polled, Some((_, Ok(Some(head)))) if head.point().is_some())
    }

    /// A deadline that lets a silence that began before `deadline` last long enough.
    pub(in crate::lifecycle) fn extended(&self, deadline: Instant) -> Instant {
        match self.is_silent && self.silence.began <= deadline {
            true => deadline.max(self.silence.began + SILENCE + 5 * POLL_INTERVAL),
            false => deadline,
        }
    }

    async fn claimable(&mut self) -> Result<Option<Head>> {
        let Recovery { archive, options, silence, .. } = self;
        self.is_silent = false;
        let archive = match archive {
            Some(archive) => archive,
            None => archive.insert(
                Archive::open(&options.archive.location.clone().unwrap_or_default()).await?,
            ),
        };
        let name = options.cluster_name.as_deref().unwrap_or_default();
        let Some(head) = silence.interrupt_on_error(archive.head().await).await? else {
            archive.check_created(name).await?;
            return Ok(None);
        };
        archive.check_name(&head, name)?;
        let refused = if head.claim.is_by(self.cluster) {
            return Ok(Some(head));
        } else if head.is_abandoned() {
            "the archive is out of date, because its cluster went on with another archive or without one; use the service's latest settings; to go back to this state, `distkv restore` it into a cluster with a new archive"
        } else if !options.ephemeral && head.point().is_some() {
            "the archive has data, which only an ephemeral node recovers; restore it with `distkv restore ARCHIVE --data-dir DIR`, and give the new cluster a new archive"
        } else if options.join.is_empty() && head.joins() && !head.is_final() {
            "the archive's cluster has several nodes and has not stopped, so a node without join does not take it over; use the service's settings, or another archive"
        } else if head.has_ended() {
            return Ok(Some(head));
        } else {
            let left = silence.observe(archive, &head).await?;
            self.is_silent = true;
            if left == Duration::ZERO {
                return Ok(Some(head));
            }
            let message = "the archive's cluster has not stopped, and is taken over only after 30 s without its heartbeat; if it is running, join it or use another archive";
            return Err(archive
                .named(Error::new(Kind::Unavailable, message))
                .with("seconds_left", left.as_secs()));
        };
        Err(archive.named(Error::invalid_argument(refused)))
    }

    /// Downloads the state that [`observe`](Recovery::observe) has found, and claims the next epoch for the cluster whose id
    /// it returns. Errors that may pass are `Unavailable`.
    pub(in crate::lifecycle) async fn claim(&mut self, waiting: &Waiting) -> Result<ClusterId> {
        let overtaken = || Error::new(Kind::Unavailable, "another node has written to the archive");
        let (Some((_, Ok(head))), Some(archive)) = (self.polled.take(), self.archive.clone())
        else {
            return Err(overtaken());
        };
        let joins = !self.options.join.is_empty();
        // The reply to an earlier attempt may have been lost.
        let own = head.clone().filter(|head| head.claim.is_by(self.cluster) && !head.is_closed);
        let point = head.as_ref().and_then(|head| {
            let point = head.point()?.clone();
            Some(if own.is_some() { point } else { point.with_final(head.is_final()) })
        });
        let data = match &point {
            Some(point) => Mutex::new(Some(self.download(&archive, point, waiting).await?)),
            None => Mutex::default(),
        };
        waiting.set(format_args!("the archive to accept a claim archive=`{}`", archive.location()));
        let name = self.options.cluster_name.clone().unwrap_or_default();
        let claim =
            Claim { name, cluster: self.cluster.to_string(), joins, predecessor: point.clone() };
        let head = match own {
            Some(head) => head,
            None => archive
                .claim(head.as_ref(), claim, self.env.clock.wall_ms())
                .await?
                .ok_or_else(overtaken)?,
        };
        tracing::info!(archive = archive.location(), "claimed the archive");
        let wait = if head.is_first() { Duration::ZERO } else { SUCCESSOR_WAIT };
        let serves_from = Instant::now() + wait;
        // No operator watches a recovery, so one clock that is ahead must not expire every key.
        let claimed_ms = archive.claimed_ms(&head).await?;
        if let (Some((plan, _)), Some(claimed_ms)) = (&mut *data.lock(), claimed_ms) {
            plan.aged_until_ms = plan.aged_until_ms.min(claimed_ms);
        }
        waiting.set(format_args!("the data to be restored archive=`{}`", archive.location()));
        let follows_empty_epoch = point.is_none() && !head.is_first();
        // The store's clock keeps the revisions rising if this node's is behind that of the last founder.
        let latest_ms = self.env.clock.wall_ms().max(claimed_ms.unwrap_or(0));
        self.claimed = Some(Recovered {
            first_revision: follows_empty_epoch.then(|| revision_at(latest_ms)),
            epoch: Epoch::new(archive.clone(), head, joins),
            data,
            archive,
            point,
            serves_from,
        });
        Ok(self.cluster)
    }

    /// What [`claim`](Recovery::claim) has got.
    pub(in crate::lifecycle) fn into_claimed(self) -> Option<Recovered> {
        self.claimed
    }

    async fn download(
        &self,
        archive: &Archive,
        point: &Point,
        waiting: &Waiting,
    ) -> Result<(Plan, Reader)> {
        let report = waiting.for_copy("the archive's data to be downloaded");
        let file = archive.fetch(point, self.scratch.clone(), &report).await?;
        let options = self.options.clone();
        let env = self.env.clone();
        let planned = blocking(move || {
            let bytes = file.metadata()?.len();
            let reader = Reader::new(Box::new(file), bytes)?;
            if reader.header().tls && !options.tls.is_enabled() && !options.allow_plaintext {
                let message = "the archive's cluster ran with TLS; set secret_file (--secret-file) or tls_dir (--tls-dir), or allow_plaintext to run without it";
                return Err(Error::invalid_argument(message));
            }
            let founding = &options.founding;
            let partitions = founding.partitions;
            let replication_factor = founding.replication_factor;
            // The archive has the cluster's latest state, and its clients still hold these tokens.
            let mut restore = RestoreOptions::default();
            restore.partitions = partitions;
            restore.replication_factor = replication_factor;
            restore.keep_tokens = true;
            let mut plan = Plan::new(reader.header(), &restore, &env)?;
            plan.level = options.feature_level.unwrap_or(plan.level);
            plan.config.durable = options.data_dir.is_some();
            plan.config.vnodes = founding.vnodes.unwrap_or(plan.config.vnodes);
            Ok((plan, reader))
        });
        planned.await.map_err(|error| archive.named(error))
    }
}

impl Recovered {
    /// Before this time, a member of the old cluster may still answer reads.
    pub(in crate::lifecycle) fn serves_from(&self) -> Instant {
        self.serves_from
    }

    /// Lets the cluster build on the runs that it has been restored from, so that its first record needs no base. `header` is
    /// that of the restored state, and `dir` the founder's directory.
    pub(in crate::lifecycle) async fn inherit(
        &self,
        header: Header,
        downtime_ms: u64,
        cluster: ClusterId,
        dir: Option<&Path>,
    ) {
        let Some((point, dir)) = self.point.as_ref().zip(dir.map(Path::to_owned)) else { return };
        let index = offline::INITIAL.index;
        let partitions = 0..header.settings.partitions;
        let positions = partitions.clone().map(|id| (id, Position { index, elapsed: 0 })).collect();
        let taken_ms = header.created_ms;
        let next = NextRecord::new(header, positions, taken_ms);
        let inherited = async {
            if !self.epoch.inherit(point, downtime_ms, next).await? {
                return Ok(());
            }
            let record = self.epoch.point().map_or(0, |first| first.sequence());
            let replicas = partitions.map(|id| State::bootstrap_replica(PartitionId(id)));
            let changes = replicas.map(|id| (id, SavedChanges::none(record, index))).collect();
            blocking(move || saved_changes::save(&dir, cluster, &changes)).await
        };
        if let Err(error) = inherited.await {
            tracing::debug!(%error, "the first record of the archive will be a base");
        }
    }

    /// Tells the user which state the cluster has.
    pub(in crate::lifecycle) async fn announce(&self, keys: u64) {
        let archive = self.archive.location();
        match &self.point {
            Some(point) if point.is_final => {
                tracing::info!(
                    keys,
                    archive,
                    "recovered the cluster from the archive, with every write"
                );
            }
            Some(point) => {
                let time = show_time(point.time_ms);
                warn(format!("recovered the cluster from the archive; it had not stopped, so writes after {time} may be lost keys=`{keys}` archive=`{archive}`")).await;
            }
            None if self.first_revision.is_some() => {
                warn(format!("the cluster starts empty, because the last one ended before it had written to the archive; any writes of that one are lost archive=`{archive}`")).await;
            }
            None => tracing::info!(archive, "the archive is new, so the cluster starts empty"),
        }
    }
}
