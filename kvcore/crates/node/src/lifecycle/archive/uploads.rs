//! Reads the keys of a cut into runs of the archive, and runs its compactions.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_archive::backup::BackupOptions;
use kvcore_archive::{Epoch, Run, Upload};
use kvcore_types::rate_limit::{RateLimiter, transfer_time};
use kvcore_types::{Error, Kind};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{Member, warn_of_damage};
use crate::copy_progress;
use crate::service::backup::capture::{Capture, Keys};

/// The pause after a failed compaction, which may have uploaded much in vain.
const COMPACTION_RETRY: Duration = Duration::from_secs(30);
/// Each attempt may fill the disk again.
const FULL_DISK_RETRY: Duration = Duration::from_secs(3600);

/// Why a round has failed.
pub(super) enum Failure {
    /// The cluster could not be read, as during an election. Nothing was committed.
    Cluster(Error),
    Archive(Error),
}

/// A compaction that runs beside the rounds.
pub(super) enum Job<'a> {
    Merge,
    Base(Box<Capture<'a>>, Upload),
}

/// Who waits for an upload.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Record,
    Compaction,
}

/// Uploads the runs of the next record: a base of the partitions whose changes are unknown, and an increment of the others.
pub(super) async fn for_record(
    member: &Member<'_>,
    epoch: &Epoch,
    cut: &Capture<'_>,
) -> Result<(Option<Run>, Option<Run>), Failure> {
    let upload = async |keys, partitions: Vec<u16>| match partitions.is_empty() {
        true => Ok(None),
        false => {
            let source = Source { member, cut, keys, partitions, purpose: Purpose::Record };
            source.upload(epoch.upload()).await.map(Some)
        }
    };
    let partitions = cut.unknown();
    if !partitions.is_empty() {
        tracing::info!(?partitions, "the archive's next record needs a base");
    }
    Ok((upload(Keys::All, partitions).await?, upload(Keys::Changed, cut.changed()).await?))
}

/// Runs the jobs one after the other.
pub(super) async fn compact(
    member: &Member<'_>,
    epoch: &Epoch,
    mut jobs: mpsc::Receiver<Job<'_>>,
) -> Infallible {
    while let Some(job) = jobs.recv().await {
        match job {
            Job::Merge => merge(member, epoch).await,
            Job::Base(cut, upload) => epoch.end_base(base(member, &cut, upload).await),
        }
    }
    std::future::pending().await
}

async fn merge(member: &Member<'_>, epoch: &Epoch) {
    let directory = member.core.disk.storage.directory();
    let scratch = directory.map_or_else(std::env::temp_dir, ToOwned::to_owned);
    match epoch.merge_increments(&scratch).await {
        Ok(None) => {}
        Ok(Some(damage)) => warn_of_damage(damage).await,
        Err(error) if error.kind() == Kind::StorageFull => {
            tracing::warn!(%error, "cannot merge the archive's increments");
            tokio::time::sleep(FULL_DISK_RETRY).await;
        }
        Err(error) => back_off(error).await,
    }
}

async fn base(member: &Member<'_>, cut: &Capture<'_>, upload: Upload) -> Option<Run> {
    let partitions = Vec::from_iter(cut.positions.keys().copied());
    let source = Source { member, cut, keys: Keys::All, partitions, purpose: Purpose::Compaction };
    let uploaded = source.upload(upload).await;
    cut.release().await;
    match uploaded {
        Ok(run) => {
            tracing::debug!("uploaded a base beside the archive's increments");
            Some(run)
        }
        Err(Failure::Cluster(error) | Failure::Archive(error)) => {
            back_off(error).await;
            None
        }
    }
}

async fn back_off(error: Error) {
    tracing::debug!(%error, "cannot compact the archive; will retry");
    tokio::time::sleep(COMPACTION_RETRY).await;
}

/// The keys of one run.
struct Source<'a> {
    member: &'a Member<'a>,
    cut: &'a Capture<'a>,
    keys: Keys,
    partitions: Vec<u16>,
    purpose: Purpose,
}

impl Source<'_> {
    async fn upload(&self, mut upload: Upload) -> Result<Run, Failure> {
        let uploaded = tokio::select! {
            uploaded = self.copy(&mut upload).boxed() => uploaded,
            never = self.cut.renew().boxed() => match never {},
        };
        if uploaded.is_err() {
            upload.abandon().await;
        }
        uploaded
    }

    /// Has the rate limit of a backup, unless something waits for the record.
    async fn copy(&self, upload: &mut Upload) -> Result<Run, Failure> {
        let Source { member, cut, keys, purpose, .. } = *self;
        let began = Instant::now();
        let total = self.partitions.iter().map(|partition| cut.amount(*partition, keys)).sum();
        let mut done = 0;
        let mut limiter = RateLimiter::new(Duration::ZERO);
        for &partition in &self.partitions {
            let mut next = Some(Bytes::new());
            while let Some(start) = next {
                if purpose == Purpose::Compaction && member.is_stopping() {
                    let cause = Error::new(Kind::Cancelled, "the final record has priority");
                    return Err(Failure::Cluster(cause));
                }
                let started = Instant::now();
                let not_before = limiter.ready_at(started);
                let is_limited = purpose == Purpose::Compaction || !member.is_record_awaited();
                if not_before > started && is_limited {
                    tokio::time::sleep_until(not_before).await;
                }
                let (block, rest) =
                    cut.block(partition, start, keys).await.map_err(Failure::Cluster)?;
                let rate = BackupOptions::default().rate;
                limiter.charge(started, transfer_time(block.totals.bytes, rate));
                upload.add(partition, &block).await.map_err(Failure::Archive)?;
                next = rest;
                done += keys.amount_of(&block);
                if purpose == Purpose::Record {
                    let left_ms = copy_progress::estimate(done, total, began.elapsed()).left_ms;
                    member.state.set_upload_left(Duration::from_millis(left_ms.unwrap_or(0)));
                }
            }
        }
        upload.finish(&cut.header, &cut.positions).await.map_err(Failure::Archive)
    }
}
