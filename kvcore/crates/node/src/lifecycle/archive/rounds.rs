//! Writes a record in each interval, and at once if a stop or a reply waits for one.
//!
//! A record is final if every partition had logged the stop before its state was taken. The partitions learn of a cancellation
//! only after a record has it. A writer reads the archive's head before the metadata, so it never writes a stop that an earlier
//! record has cancelled.

use std::ops::ControlFlow;
use std::time::Duration;

use futures::FutureExt;
use kvcore_archive::{Compaction, Epoch, NextRecord};
use kvcore_state::metadata::{Change, is_stopping};
use kvcore_types::{Bug, Error, Kind, injected};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::uploads::{self, Failure, Job};
use super::{Member, warn_of_damage, warn_of_risk};
use crate::admin::access;
use crate::context::LoneStop;
use crate::service::backup::capture::{self, Capture, Previous};

/// How long a cut may pause writes. After `SHORT_PAUSES` failures it doubles with each, as for a backup.
const FIRST_PAUSE_MS: u32 = 150;
const SHORT_PAUSES: u32 = 3;
const DOUBLINGS: u32 = 4;
/// Rounds that take more than this share of the time come less often, but at least in every second interval.
const BUSY_SHARE: u32 = 8;
/// During a stop, its heartbeats show a member that is cut off that the quorum still runs (`stranded.rs`).
const STOP_PERIOD: Duration = Duration::from_millis(1500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

type Result<T> = std::result::Result<T, Failure>;

pub(super) struct Rounds<'a> {
    pub(super) member: &'a Member<'a>,
    pub(super) epoch: &'a Epoch,
    pub(super) jobs: mpsc::Sender<Job<'a>>,
    /// The highest number of a cancellation that this process has logged in all partitions.
    pub(super) resumed: &'a mut u64,
}

/// What one round is to write.
#[derive(Clone, Copy)]
struct Goal {
    stop: u64,
    wants_lone_stop: bool,
    /// A record is written although no key may have changed.
    is_forced: bool,
    pause_ms: u32,
}

/// What a round has uploaded.
#[derive(Clone, Copy, PartialEq)]
enum Written {
    Base,
    Changes,
}

impl<'a> Rounds<'a> {
    /// Runs until the archive fails, or another node has written to it.
    pub(super) async fn run(&mut self) -> Error {
        let Member { state, core, .. } = self.member;
        let interval = core.options.archive.interval;
        let mut failures = 0u32;
        let mut previous = Written::Changes;
        loop {
            let began = Instant::now();
            let asked = state.get();
            let pause_ms =
                FIRST_PAUSE_MS << (failures + 1).saturating_sub(SHORT_PAUSES).min(DOUBLINGS);
            let written = match self.round(asked.forced > asked.archived, pause_ms).boxed().await {
                Ok(written) => written,
                Err(Failure::Archive(error)) => return error,
                Err(Failure::Cluster(error)) => {
                    failures = failures.saturating_add(1).min(u32::MAX - 1);
                    tracing::debug!(%error, "cannot read the cluster for the archive");
                    if failures > SHORT_PAUSES + DOUBLINGS {
                        let error = Error::new(Kind::Unavailable, "not all partitions can be read")
                            .because(error);
                        self.member.report(Some(&error)).await;
                    }
                    // Writes get more time than they were paused for.
                    tokio::time::sleep(Duration::from_millis(2 * u64::from(pause_ms))).await;
                    continue;
                }
            };
            failures = 0;
            let took = began.elapsed();
            // Bases that follow each other, as under a load that exceeds the tracking, take at most half of the time.
            let is_repeated = std::mem::replace(&mut previous, written) == Written::Base;
            let (usual, least) = match written {
                Written::Base if is_repeated => (took, 2 * took),
                Written::Base => (Duration::ZERO, Duration::ZERO),
                Written::Changes => (took, Duration::ZERO),
            };
            state.set_lag(began, Duration::ZERO);
            state.set_usual_upload(usual);
            state.update(|progress| progress.archived = asked.waiting);
            self.member.report(None).await;
            let period = (BUSY_SHARE * took).clamp(interval, interval.saturating_mul(2)).max(least);
            let period =
                if is_stopping(self.recorded_stop()) { period.min(STOP_PERIOD) } else { period };
            drop(tokio::time::timeout_at(began + period, self.urgency()).await);
        }
    }

    /// Returns when the next round must not wait for its time.
    async fn urgency(&self) {
        let Member { state, core, .. } = self.member;
        let mut progress = state.progress.subscribe();
        let mut metadata = core.cluster.metadata.watch();
        loop {
            let now = *progress.borrow_and_update();
            let stop = metadata.borrow_and_update().stop.number;
            let wanted = match self.member.wants_lone_stop(now.lone_stop) {
                true => LoneStop::Final,
                false => LoneStop::None,
            };
            if now.waiting > now.archived || stop != self.recorded_stop() || now.lone_stop != wanted
            {
                return;
            }
            // The channels close only on shutdown.
            tokio::select! {
                _ = progress.changed() => {}
                _ = metadata.changed() => {}
            }
        }
    }

    fn recorded_stop(&self) -> u64 {
        self.epoch.point().map_or(0, |point| point.stop)
    }

    /// Brings the archive up to date.
    async fn round(&mut self, is_forced: bool, pause_ms: u32) -> Result<Written> {
        let Member { core, state, archive, .. } = self.member;
        access::sync(&core.cluster).await.map_err(Failure::Cluster)?;
        let stop = core.cluster.state().stop.number;
        let recorded = self.recorded_stop();
        if recorded > stop {
            return Err(self.follow_archive(recorded).await);
        }
        let lone_stop = state.get().lone_stop;
        let wants_lone_stop = self.member.wants_lone_stop(lone_stop);
        let begins_stop = is_stopping(stop) && stop > recorded;
        // A drain that succeeds promises that the data can be read back.
        let ends_drain = begins_stop || wants_lone_stop && lone_stop != LoneStop::Final;
        if ends_drain
            && let Some(damage) = self.epoch.audit_sizes().await.map_err(Failure::Archive)?
        {
            warn_of_damage(damage).await;
        }
        let is_premature = injected(Bug::PrematureFinalRecord);
        if begins_stop && !is_premature {
            capture::log_stop(core, stop).await.map_err(Failure::Cluster)?;
        }
        // Replies must wait from before the cut, even if the drain is cancelled meanwhile.
        if wants_lone_stop {
            self.member.set_may_be_final(true).await.map_err(Failure::Archive)?;
        }
        // A final record may be in flight from an earlier attempt, so then the next place is taken in any case.
        let is_forced = is_forced || !wants_lone_stop && lone_stop != LoneStop::None;
        let written = self.write(Goal { stop, wants_lone_stop, is_forced, pause_ms }).await?;
        if ends_drain {
            archive.head().await.map_err(Failure::Archive)?;
        }
        if is_stopping(stop) && is_premature || !is_stopping(stop) && stop > *self.resumed {
            capture::log_stop(core, stop).await.map_err(Failure::Cluster)?;
            *self.resumed = stop;
        }
        state.note_stop(stop);
        match self.epoch.point().is_some_and(|point| point.is_final && !is_stopping(point.stop)) {
            true => self.member.confirm_lone_stop(),
            false => self.member.set_may_be_final(false).await.map_err(Failure::Archive)?,
        }
        Ok(written)
    }

    /// The archive has a later stop than the cluster, whose disks must have been put back from older copies. After a final
    /// record they have nothing that is worth keeping. Returns why the round ends.
    async fn follow_archive(&self, recorded: u64) -> Failure {
        let Member { core, archive, .. } = self.member;
        let cause = Error::new(Kind::Conflict, "the cluster is older than its archive");
        if !is_stopping(recorded) {
            let change = Change::CancelStop { number: recorded };
            let proposed = core.cluster.propose(&change, PROPOSE_TIMEOUT).await;
            return Failure::Cluster(proposed.err().unwrap_or(cause));
        }
        let closed = match self.member.head().await {
            Ok(ControlFlow::Continue(Some(head))) if head.stop() == recorded => {
                archive.close(&head, self.member.now_ms()).await.map(drop)
            }
            other => other.map(drop),
        };
        Failure::Archive(closed.err().unwrap_or(cause))
    }

    async fn write(&self, goal: Goal) -> Result<Written> {
        let Rounds { member, epoch, .. } = *self;
        let core = member.core;
        let point = epoch.point();
        let previous = epoch.previous().zip(point.as_ref()).map(|((header, positions), point)| {
            Previous { header, positions, record: point.sequence() }
        });
        if let Some(previous) = previous.as_ref().filter(|_| !goal.is_forced)
            && let Some((header, positions)) =
                capture::if_unchanged(core, previous).await.map_err(Failure::Cluster)?
        {
            let next =
                self.with_finality(NextRecord::new(header, positions, member.now_ms()), goal);
            let is_current = !epoch.has_compacted()
                && point
                    .is_some_and(|last| (last.stop, last.is_final) == (next.stop, next.is_final));
            match is_current {
                true => {
                    let confirmed = epoch.confirm(next.header.created_ms, next.positions);
                    confirmed.await.map_err(Failure::Archive)?
                }
                false => self.commit(next).await?,
            }
            return Ok(Written::Changes);
        }
        let archived_revision = previous.as_ref().map_or(0, |previous| previous.header.revision);
        // A stop has no time for a base that can be avoided.
        let is_due =
            epoch.due_compaction() == Some(Compaction::BaseAtOnce) && !member.is_stopping();
        let since = previous.filter(|_| !is_due);
        let cut =
            Capture::take(core, goal.pause_ms, since.as_ref()).await.map_err(Failure::Cluster)?;
        let written = self.write_cut(&cut, goal).await;
        let is_older = written.is_ok() && cut.header.revision < archived_revision;
        match written {
            Ok(_) => self.compact(cut).await,
            Err(_) => cut.release().await,
        }
        if is_older {
            let message = "the cluster's data is older than its archive was, as after a restore of its disks; the archive now has this older data, \
                           and `distkv restore --at` reaches the newer until archive_retention has passed";
            warn_of_risk(message.into()).await;
        }
        written
    }

    async fn write_cut(&self, cut: &Capture<'_>, goal: Goal) -> Result<Written> {
        let next = NextRecord::new(cut.header.clone(), cut.positions.clone(), self.member.now_ms());
        let uploaded = uploads::for_record(self.member, self.epoch, cut).await;
        self.member.state.set_upload_left(Duration::ZERO);
        let (base, increment) = uploaded?;
        let written = if base.is_some() { Written::Base } else { Written::Changes };
        self.commit(self.with_finality(NextRecord { base, increment, ..next }, goal)).await?;
        Ok(written)
    }

    fn with_finality(&self, next: NextRecord, goal: Goal) -> NextRecord {
        // A node that has joined meanwhile would not wait for the archive.
        let is_lone_stop =
            goal.wants_lone_stop && self.member.wants_lone_stop(self.member.state.get().lone_stop);
        let stays_final = injected(Bug::UncancelledStop) && goal.stop > 0;
        let is_final = is_stopping(goal.stop) || is_lone_stop || stays_final;
        NextRecord { stop: goal.stop, is_final, ..next }
    }

    async fn commit(&self, next: NextRecord) -> Result<()> {
        let positions = next.positions.clone();
        let is_base = next.base.is_some();
        let earlier = self.epoch.point();
        let result = self.epoch.commit(next).await;
        // A commit also fails if only its heartbeat does. The next attempt then builds on the record.
        if let Some(point) = self.epoch.point().filter(|point| Some(point) != earlier.as_ref()) {
            tracing::debug!(is_base, stop = point.stop, "wrote a record to the archive");
            capture::forget_changes(self.member.core, point.sequence(), &positions).await;
        }
        result.map_err(Failure::Archive)
    }

    /// Begins the compaction that is due after the record of this cut.
    async fn compact(&self, cut: Capture<'a>) {
        let state = self.member.core.cluster.state();
        // A member that leaves would take its views with it.
        let is_calm = !state.is_evacuating() && !self.member.is_stopping();
        match (self.epoch.due_compaction(), self.jobs.try_reserve()) {
            (Some(Compaction::Base), Ok(slot)) if is_calm => {
                return slot.send(Job::Base(Box::new(cut), self.epoch.begin_base()));
            }
            (Some(Compaction::Merge), Ok(slot)) => slot.send(Job::Merge),
            _ => {}
        }
        cut.release().await;
    }
}
