//! Copies the cluster to its archive, on the metadata leader.
//!
//! It keeps no state of its own: each leader continues from the archive's last record. If two believe that they lead, only
//! one can create the next record.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_archive::backup::BackupOptions;
use kvcore_archive::{Epoch, Upload};
use kvcore_rpc::convert;
use kvcore_types::rate_limit::{RateLimiter, transfer_time};
use kvcore_types::{Error, Kind, Result};
use tokio::time::Instant;

use super::{End, Member, RETRY};
use crate::service::backup::capture::{self, Capture};

/// How long a cut may pause writes. After `SHORT_PAUSES` failures it doubles with each, as for a backup.
const FIRST_PAUSE_MS: u32 = 150;
const SHORT_PAUSES: u32 = 3;
const DOUBLINGS: u32 = 4;
/// The longest time between two checks of the archive's objects and deletions of old ones.
const MAINTENANCE: Duration = Duration::from_secs(3600);

/// Why a round has failed.
enum Failure {
    /// The cluster could not be read, as during an election. Nothing was committed.
    Cluster(Error),
    Archive(Error),
}

#[derive(Default)]
pub(super) struct Writer {
    maintained: Option<Instant>,
    /// Whether an object of the latest state is missing, until a new base is written.
    is_damaged: bool,
}

impl Writer {
    /// Writes until the archive fails or another node has written to it. Returns an end if the cluster was superseded.
    pub(super) async fn run(&mut self, member: &Member<'_>) -> Result<Option<End>> {
        let head = match member.head().await? {
            ControlFlow::Break(end) => return Ok(Some(end)),
            ControlFlow::Continue(Some(head)) => {
                member.archive.check_conditional_writes().await?;
                Some(head)
            }
            ControlFlow::Continue(None) => member.claim_first().await?,
        };
        let Some(head) = head else { return Ok(None) };
        let joined = member.joins();
        let epoch = Epoch::new(member.archive.clone(), head, joined);
        if self.is_damaged {
            epoch.set_damaged();
        }
        let mut watch = member.core.cluster.metadata.watch();
        let error = tokio::select! {
            error = epoch.keep_alive().boxed() => error,
            error = write_rounds(member, &epoch).boxed() => error,
            never = self.maintain(member, &epoch).boxed() => match never {},
            // The heartbeats say so from the next start on.
            Ok(()) = watch.wait_for(|state| !joined && state.members.len() > 1).map(|result| result.map(drop)) => return Ok(None),
        };
        self.is_damaged = epoch.is_damaged();
        if error.kind() != Kind::Conflict {
            return Err(error);
        }
        Ok(member.head().await?.break_value())
    }

    async fn maintain(&mut self, member: &Member<'_>, epoch: &Epoch) -> Infallible {
        let retention = member.core.options.archive.retention;
        let usual_period = (retention / 4).clamp(RETRY, MAINTENANCE);
        let mut period = usual_period;
        loop {
            let wait = self.maintained.map_or(RETRY, |at| period.saturating_sub(at.elapsed()));
            tokio::time::sleep(wait.max(RETRY)).await;
            self.maintained = Some(Instant::now());
            let maintained = async {
                if let Some(damage) = epoch.audit().await? {
                    self.is_damaged = true;
                    warn_of_damage(damage).await;
                }
                member
                    .archive
                    .prune(member.now_ms().saturating_sub(convert::millis(retention)))
                    .await
            };
            match maintained.await {
                Err(error) if error.kind() == Kind::Unavailable => {
                    tracing::debug!(%error, "cannot maintain the archive")
                }
                Err(error) => {
                    let cause = format!("the archive's old objects are not deleted: {error}");
                    member.state.set_retention_failure(Some(&cause));
                    // So that `health` soon passes once the cause is removed.
                    period = period.min(super::REMINDER);
                    super::warn_of_risk(cause).await;
                }
                Ok(()) => {
                    member.state.set_retention_failure(None);
                    period = usual_period;
                }
            }
        }
    }
}

async fn warn_of_damage(damage: Error) {
    super::warn_of_risk(format!("a new base is written, because {damage}")).await;
}

/// Writes a record in each interval, and at once if a drain or a write waits for one.
async fn write_rounds(member: &Member<'_>, epoch: &Epoch) -> Error {
    let state = member.state;
    let interval = member.core.options.archive.interval;
    let mut progress = state.progress.subscribe();
    let mut failures = 0u32;
    let mut bases = 0;
    loop {
        let began = Instant::now();
        let wanted = state.get();
        let pause_ms = FIRST_PAUSE_MS << (failures + 1).saturating_sub(SHORT_PAUSES).min(DOUBLINGS);
        let Written { was_base, is_final } =
            match round(member, epoch, wanted.wants_final, pause_ms).await {
                Ok(written) => written,
                Err(Failure::Archive(error)) => return error,
                Err(Failure::Cluster(error)) => {
                    failures = failures.saturating_add(1).min(u32::MAX - 1);
                    tracing::debug!(%error, "cannot read the cluster for the archive");
                    if failures > SHORT_PAUSES + DOUBLINGS {
                        let error = Error::new(Kind::Unavailable, "not all partitions can be read")
                            .because(error);
                        member.report(Some(&error)).await;
                    }
                    // Writes get more time than they were paused for.
                    tokio::time::sleep(Duration::from_millis(2 * u64::from(pause_ms))).await;
                    continue;
                }
            };
        state.set_lag(began, Duration::ZERO);
        state.update(|progress| {
            progress.archived = wanted.waiting;
            progress.is_final = is_final && progress.wants_final;
        });
        member.report(None).await;
        // Bases that follow each other, as under a load that exceeds the tracking, take at most half of the time.
        failures = 0;
        bases = if was_base { bases + 1 } else { 0u64 };
        let next =
            began + interval.max(if bases > 1 { 2 * began.elapsed() } else { Duration::ZERO });
        let urgent = progress.wait_for(|progress| {
            progress.wants_final != is_final
                || progress.is_final != is_final
                || progress.waiting > progress.archived
        });
        drop(tokio::time::timeout_at(next, urgent.map(drop)).await);
    }
}

/// What a round has done.
struct Written {
    was_base: bool,
    is_final: bool,
}

/// Brings the archive up to date.
async fn round(
    member: &Member<'_>,
    epoch: &Epoch,
    wants_final: bool,
    pause_ms: u32,
) -> std::result::Result<Written, Failure> {
    // A drain that succeeds promises that the data can be read back.
    let ends_drain = wants_final && !member.state.get().is_final;
    if ends_drain && let Some(damage) = epoch.audit_sizes().await.map_err(Failure::Archive)? {
        warn_of_damage(damage).await;
    }
    // Writes must wait from before the cut, even if the drain is cancelled meanwhile.
    let may_be_final = member.state.get().may_be_final;
    member.set_may_be_final(may_be_final || wants_final).await.map_err(Failure::Archive)?;
    let mut committed = None;
    let written = write(member, epoch, (wants_final, may_be_final), pause_ms, &mut committed).await;
    let is_final = committed.unwrap_or(may_be_final);
    if written.is_ok() || committed.is_none() {
        member.set_may_be_final(is_final).await.map_err(Failure::Archive)?;
    }
    let was_base = written?;
    if ends_drain {
        member.archive.head().await.map_err(Failure::Archive)?;
    }
    Ok(Written { was_base, is_final })
}

/// Returns whether it took a base. Sets `committed` before it sends a record, to whether that is final.
async fn write(
    member: &Member<'_>,
    epoch: &Epoch,
    (wants_final, may_be_final): (bool, bool),
    pause_ms: u32,
    committed: &mut Option<bool>,
) -> std::result::Result<bool, Failure> {
    let core = member.core;
    let previous = epoch.previous();
    let unchanged = match &previous {
        Some(previous) => capture::if_unchanged(core, previous).await.map_err(Failure::Cluster)?,
        None => None,
    };
    // A node that has joined meanwhile would not wait for the archive.
    let mut finality = || *committed.insert(wants_final && member.state.get().wants_final);
    if let Some((header, positions)) = unchanged {
        // A final record may be in flight from an earlier attempt, so then the next place is taken in any case.
        let is_current = may_be_final == wants_final
            && epoch.point().is_some_and(|point| point.is_final == wants_final);
        let written = match is_current {
            true => epoch.confirm(header.created_ms, positions).await,
            false => {
                epoch.upload(false).commit(header, positions, member.now_ms(), finality()).await
            }
        };
        return written.map(|()| false).map_err(Failure::Archive);
    }
    let archived_revision = previous.as_ref().map_or(0, |(header, _)| header.revision);
    // A stop has no time for a base that can be avoided.
    let since = previous.filter(|_| wants_final || !epoch.is_outweighed());
    let cut = Capture::take(core, pause_ms, since.as_ref()).await.map_err(Failure::Cluster)?;
    let taken_ms = member.now_ms();
    let mut upload = epoch.upload(cut.is_base());
    let copied = tokio::select! {
        copied = copy(&cut, &mut upload, wants_final).boxed() => copied,
        never = cut.renew().boxed() => match never {},
    };
    cut.release().await;
    if let Err(failure) = copied {
        upload.abandon().await;
        return Err(failure);
    }
    let earlier_point = epoch.point();
    let commit = upload.commit(cut.header.clone(), cut.positions.clone(), taken_ms, finality());
    let result = commit.await;
    // A commit also fails if only its heartbeat does. The next attempt then builds on the record.
    if epoch.point() != earlier_point {
        tracing::debug!(is_base = cut.is_base(), "wrote a record to the archive");
        capture::forget_changes(core, &cut.positions).await;
    }
    result.map_err(Failure::Archive)?;
    if cut.header.revision < archived_revision {
        let message = "the cluster's data is older than its archive was, as after a restore of its disks; the archive now has this older data, \
                       and `distkv restore --at` reaches the newer until archive_retention has passed";
        super::warn_of_risk(message.into()).await;
    }
    Ok(cut.is_base())
}

/// Has the rate limit of a backup, unless the node is stopping.
async fn copy(
    cut: &Capture<'_>,
    upload: &mut Upload<'_>,
    unlimited: bool,
) -> std::result::Result<(), Failure> {
    let mut limiter = RateLimiter::new(Duration::ZERO);
    for partition in cut.partitions() {
        let mut next = Some(Bytes::new());
        while let Some(start) = next {
            let started = Instant::now();
            let not_before = limiter.ready_at(started);
            if not_before > started && !unlimited {
                tokio::time::sleep_until(not_before).await;
            }
            let (block, rest) = cut.block(partition, start).await.map_err(Failure::Cluster)?;
            limiter
                .charge(started, transfer_time(block.totals.bytes, BackupOptions::default().rate));
            upload.add(partition, &block).await.map_err(Failure::Archive)?;
            next = rest;
        }
    }
    Ok(())
}
