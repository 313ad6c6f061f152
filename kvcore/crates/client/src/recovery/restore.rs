//! Restores a backup file into a running cluster that has never been written to.
//!
//! The whole file and every partition are checked before anything changes. Each step can be repeated, so an interrupted
//! restore is completed by running it again.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_archive::backup::{
    BackupInfo, Header, OnProgress, Progress, Reader, Record, RestoreOptions, open_file,
};
use kvcore_rpc::ClusterTime;
use kvcore_rpc::message::{self, execute, executed, restore::Step};
use kvcore_runtime::os::as_process;
use kvcore_runtime::{Interrupted, spawn_long};
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::{Error, Freshness, Kind, PartitionId, Result};
use tokio::sync::mpsc;

use crate::operations::{AsyncClient, unexpected};

/// The size of a request, unless one value is larger.
const REQUEST_BYTES: usize = 256 * 1024;
/// Requests in flight.
const CONCURRENCY: usize = 8;

/// Encoded records for one partition.
type Chunk = (u16, Vec<u8>);

/// A backup file that has been read completely.
pub(super) struct Verified {
    file: File,
    pub(super) header: Header,
    info: BackupInfo,
    id: u64,
}

impl Verified {
    /// Reads the file again, block by block, each with the backup's present age. If it has changed since, the error ends with
    /// `consequence`. Blocks.
    pub(super) fn reread(
        mut self,
        time: &ClusterTime,
        progress: Option<OnProgress>,
        mut visit: impl FnMut(&[Record<'_>], u64) -> Result<()>,
        consequence: &str,
    ) -> Result<()> {
        self.file.rewind()?;
        let size = self.info.file_bytes;
        let (_, id) = Reader::new(Box::new(self.file), size)?.read_all(&mut |records, read| {
            visit(records, self.header.age_ms(time.now_ms()))?;
            let mut overall = read;
            overall.done = size + read.done;
            overall.total = 2 * size;
            progress.iter().for_each(|report| as_process(|| report(overall)));
            Ok(())
        })?;
        if id != self.id {
            let message = format!("the backup was changed during the restore; {consequence}");
            return Err(Error::new(Kind::Corruption, message));
        }
        Ok(())
    }
}

impl AsyncClient {
    /// Restores a backup. The timeout applies to each request.
    ///
    /// # Errors
    /// `InvalidArgument` if the cluster has been written to; as [`Reader::read_all`].
    pub async fn restore(
        &self,
        path: PathBuf,
        options: RestoreOptions,
        timeout: Duration,
    ) -> Result<BackupInfo> {
        if options.partitions.is_some() || options.replication_factor.is_some() {
            let message = "a running cluster keeps its partitions and replication_factor; set them when creating it";
            return Err(Error::invalid_argument(message));
        }
        // The nodes forward the steps to the leaves.
        let partitions = self.layout(timeout).await?.roots();
        // The threads stop when this future is dropped, and the queue with it.
        let (chunks, mut queue) = mpsc::channel(CONCURRENCY);
        let sender = chunks.clone();
        let thread_options = options.clone();
        let copy = Box::pin(kvcore_archive::download(&path, options.at)).await?;
        let verifying = spawn_long(move || {
            let verified =
                verify(&path, copy, &sender, thread_options.progress.clone(), |_, _| ())?;
            let access = verified.header.restored_access(&thread_options)?;
            Ok((access, verified.header.restored_settings(), verified))
        })
        .await?;
        let (access, settings, verified) = joined(verifying.await)?;
        let id = verified.id;
        let info = verified.info.clone();
        if partitions < verified.header.settings.partitions {
            let feature = "a restore into fewer partitions than the backup has";
            level::require(self.feature_level(timeout).await?, level::DOWNTIME, feature)?;
        }
        let revision =
            verified.header.restored_revision(options.revision_floor, self.time().now_ms())?;

        let open = self.step_all_partitions(partitions, id, Step::Check(true), timeout).await?;
        if open == 0 {
            let message = "this backup has already been restored into the cluster; to restore it again, create a new cluster";
            return Err(Error::invalid_argument(message));
        }
        self.restore_rules(&verified.header.rules, timeout).await?;
        let restore = async {
            // Once any partition is finished, all have their keys.
            if open == partitions {
                self.step_all_partitions(partitions, id, Step::Begin(revision), timeout).await?;
                let time = self.time();
                let reading = spawn_long(move || {
                    split(verified, partitions, &time, &chunks, options.progress)
                })
                .await?;
                let mut sent = FuturesUnordered::new();
                while let Some((partition, records)) = queue.recv().await {
                    sent.push(self.step(partition, id, Step::Records(records.into()), timeout));
                    // Starts the request, and waits only when the window is full.
                    while let Some(Some(done)) = if sent.len() < CONCURRENCY {
                        sent.next().now_or_never()
                    } else {
                        Some(sent.next().await)
                    } {
                        done?;
                    }
                }
                while sent.next().await.transpose()?.is_some() {}
                joined(reading.await)?;
                for change in &access {
                    let json = serde_json::to_vec(change).map_err(std::io::Error::from)?.into();
                    self.request(message::ChangeAccess { json }.into(), timeout).await?;
                }
                Box::pin(self.restore_settings(&settings, timeout)).await?;
            }
            self.step_all_partitions(partitions, id, Step::Finish(true), timeout).await
        };
        restore.await.map(|_| info).map_err(|error| {
            if error.kind() == Kind::InvalidArgument {
                return Error::new(error.kind(), "the restore cannot be completed; create a new cluster, and keep clients away until it is restored").because(error);
            }
            let message = "the restore is incomplete, and the cluster may refuse reads and writes until it is run again";
            Error::new(error.kind(), message).because(error)
        })
    }

    pub(super) async fn feature_level(&self, timeout: Duration) -> Result<FeatureLevel> {
        #[derive(serde::Deserialize)]
        struct Status {
            level: FeatureLevel,
        }
        let reply = self.request(message::Upgrade { finalize: false }.into(), timeout).await?;
        let json = message::Upgraded::try_from(reply)?.json;
        Ok(serde_json::from_slice::<Status>(&json).map_err(std::io::Error::from)?.level)
    }

    /// Runs a step at every partition. Returns how many still accept the backup's keys.
    pub(super) async fn step_all_partitions(
        &self,
        partitions: u16,
        id: u64,
        step: Step,
        timeout: Duration,
    ) -> Result<u16> {
        let mut waiting = 0..partitions;
        let mut sent = FuturesUnordered::new();
        let mut open = 0;
        loop {
            let free_slots = CONCURRENCY - sent.len();
            sent.extend(
                waiting
                    .by_ref()
                    .take(free_slots)
                    .map(|partition| self.step(partition, id, step.clone(), timeout)),
            );
            let Some(reply) = sent.next().await else { return Ok(open) };
            open += u16::from(reply?);
        }
    }

    fn step(
        &self,
        partition: u16,
        backup: u64,
        step: Step,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<bool>> {
        let restore = message::Restore { partition: partition.into(), backup, step: Some(step) };
        let execute = execute::Operation::Restore(restore).into();
        let executed =
            self.execute(Some(PartitionId(partition)), execute, Freshness::default(), timeout);
        executed
            .map(|executed| match executed?.result {
                Some(executed::Result::Found(open)) => Ok(open),
                _ => Err(unexpected()),
            })
            .boxed()
    }
}

pub(super) fn joined<T>(result: std::result::Result<Result<T>, Interrupted>) -> Result<T> {
    result.map_err(|error| Error::internal("reading the backup was interrupted").because(error))?
}

pub(super) fn cancelled() -> Error {
    Error::new(Kind::Cancelled, "the restore was cancelled")
}

/// The first pass over the file, or over the `copy` that was downloaded from there. Blocks.
pub(super) fn verify<T>(
    path: &Path,
    copy: Option<File>,
    chunks: &mpsc::Sender<T>,
    progress: Option<OnProgress>,
    mut visit: impl FnMut(&Header, &[Record<'_>]),
) -> Result<Verified> {
    if copy.is_none() && as_process(|| path.metadata()).is_ok_and(|found| !found.is_file()) {
        let message =
            "a restore into a running cluster reads the backup twice, so it needs a regular file";
        return Err(Error::invalid_argument(message).with("file", path.display()));
    }
    let (file, size) = match copy {
        Some(file) => file.metadata().map(|found| (file, found.len()))?,
        None => as_process(|| open_file(path))?,
    };
    let reader = Reader::new(Box::new(file.try_clone()?), size)?;
    let header = reader.header().clone();
    let (info, id) = reader.read_all(&mut |records, read| {
        visit(&header, records);
        let mut overall = Progress::default();
        overall.done = read.done;
        overall.total = 2 * size;
        progress.iter().for_each(|report| as_process(|| report(overall)));
        if chunks.is_closed() { Err(cancelled()) } else { Ok(()) }
    })?;
    Ok(Verified { file, header, info, id })
}

/// The second pass: sends the records in chunks by partition. Blocks.
fn split(
    verified: Verified,
    partitions: u16,
    time: &ClusterTime,
    chunks: &mpsc::Sender<Chunk>,
    progress: Option<OnProgress>,
) -> Result<()> {
    let rules = verified.header.rules.clone();
    let send = |chunk| chunks.blocking_send(chunk).map_err(|_| cancelled());
    let visit = |records: &[Record<'_>], age_ms| {
        let mut pending = BTreeMap::<u16, Vec<u8>>::new();
        for record in records.iter().filter_map(|record| record.aged(age_ms)) {
            let partition = rules.token(record.key).partition(partitions).0;
            let chunk = pending.entry(partition).or_default();
            record.encode(chunk)?;
            if chunk.len() >= REQUEST_BYTES {
                send((partition, std::mem::take(chunk)))?;
            }
        }
        pending.into_iter().filter(|(_, chunk)| !chunk.is_empty()).try_for_each(send)
    };
    verified.reread(time, progress, visit, "restore into a new cluster")
}
