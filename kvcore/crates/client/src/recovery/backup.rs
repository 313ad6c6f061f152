//! Takes a backup: requests a consistent cut (a point-in-time view of every partition), then copies each view in blocks.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_archive::Staged;
use kvcore_archive::backup::{
    BackupInfo, BackupOptions, Block, Destination, Header, OnProgress, Totals, Writer,
};
use kvcore_rpc::message::{self, BackupReply, backup::Step};
use kvcore_runtime::os::Owner;
use kvcore_runtime::spawn_long;
use kvcore_types::rate_limit::{RateLimiter, transfer_time};
use kvcore_types::{Error, Kind, Result};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::operations::AsyncClient;
use crate::retry;

/// How long a cut may pause writes. After `SHORT_PAUSES` attempts that needed longer, it doubles with each attempt.
const FIRST_PAUSE_MS: u32 = 150;
const SHORT_PAUSES: usize = 3;
const DOUBLINGS: usize = 4;
/// The maximum restarts of a backup to a file after a node has lost its views.
const RESTARTS: usize = 3;
/// The interval and timeout of view renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);

/// A message to the writer thread.
enum Output {
    Begin(Box<Header>),
    /// With the number of complete partitions.
    Block(Block, u64),
    Finish,
}

impl AsyncClient {
    /// Writes a backup of the whole cluster. The timeout applies to each request.
    ///
    /// # Errors
    /// As [`Writer::open`]; `Unavailable` if a partition is, or a view is lost; `PermissionDenied`, `StorageFull`.
    pub async fn backup(
        &self,
        destination: Destination,
        options: BackupOptions,
        timeout: Duration,
    ) -> Result<BackupInfo> {
        let staged = match &destination {
            Destination::File(path) => Box::pin(Staged::at(path)).await?,
            Destination::Stream(_) => None,
        };
        let Some(staged) = staged else {
            return self.backup_as(Owner::default(), destination, options, timeout).await;
        };
        let info = self
            .write_backup(
                Owner::default(),
                Destination::Stream(Box::new(staged.file()?)),
                options,
                timeout,
            )
            .await?;
        Box::pin(staged.upload(&info.cluster)).await?;
        Ok(self.record_backup(info, timeout).await)
    }

    /// As [`backup`](AsyncClient::backup), with an owner's permissions for the destination.
    pub async fn backup_as(
        &self,
        owner: Owner,
        destination: Destination,
        options: BackupOptions,
        timeout: Duration,
    ) -> Result<BackupInfo> {
        let info = self.write_backup(owner, destination, options, timeout).await?;
        Ok(self.record_backup(info, timeout).await)
    }

    /// The backup is good even if the cluster cannot record it.
    async fn record_backup(&self, info: BackupInfo, timeout: Duration) -> BackupInfo {
        let done = message::operate::Action::BackupDone(info.created_ms);
        if let Err(error) = self.operate(done, timeout.min(RENEWAL_INTERVAL)).await {
            tracing::debug!(%error, "cannot record the time of the backup");
        }
        info
    }

    async fn write_backup(
        &self,
        owner: Owner,
        destination: Destination,
        options: BackupOptions,
        timeout: Duration,
    ) -> Result<BackupInfo> {
        let restarts = if matches!(destination, Destination::File(_)) { RESTARTS } else { 0 };
        let (output, queue) = mpsc::channel(1);
        let (opened, is_open) = oneshot::channel();
        let writing =
            spawn_long(move || owner.run(|| write(destination, opened, queue, options.progress)))
                .await?;
        let copied = match is_open.await {
            Ok(()) => self.copy_with_restarts(&output, restarts, options.rate, timeout).await,
            Err(_) => Ok(()),
        };
        // The thread then removes an incomplete file.
        drop(output);
        let interrupted =
            |error| Error::internal("writing the backup was interrupted").because(error);
        let written = writing.await.map_err(interrupted)??;
        written.ok_or_else(|| {
            copied.err().unwrap_or_else(|| Error::internal("the backup ended prematurely"))
        })
    }

    async fn copy_with_restarts(
        &self,
        output: &mpsc::Sender<Output>,
        mut restarts: usize,
        rate: u64,
        timeout: Duration,
    ) -> Result<()> {
        loop {
            let cut = self.cut(timeout.min(retry::MAX_TIMEOUT)).await?;
            let copied = tokio::select! {
                copied = self.copy(&cut, output, rate, timeout).boxed() => copied,
                never = self.renew(&cut).boxed() => match never {},
            };
            self.retain_views(&cut, false).await;
            match copied {
                Err(error)
                    if matches!(
                        error.kind(),
                        Kind::NotFound | Kind::Unavailable | Kind::Timeout
                    ) =>
                {
                    let Some(remaining) = restarts.checked_sub(1) else {
                        let message = "a node that held a part of the backup has stopped or is unreachable; run the backup again";
                        return Err(Error::new(Kind::Unavailable, message).because(error));
                    };
                    tracing::warn!(%error, "a node has lost its part of the backup; starting over");
                    restarts = remaining;
                }
                copied => return copied,
            }
        }
    }

    async fn cut(&self, timeout: Duration) -> Result<BackupReply> {
        let deadline = Instant::now() + timeout;
        let mut conflicts = 0;
        loop {
            let pause_ms =
                FIRST_PAUSE_MS << usize::saturating_sub(conflicts, SHORT_PAUSES - 1).min(DOUBLINGS);
            let begin = message::Backup {
                step: Some(Step::Begin(pause_ms)),
                keeps_rules: true,
                ..Default::default()
            };
            // One attempt, with all the time that is left: an early retry would pause writes again at once.
            let error = match self
                .any_node()
                .call(begin.into(), deadline.saturating_duration_since(Instant::now()))
                .await
            {
                Ok(reply) => return reply.try_into(),
                Err(error) => self.routing.on_failure(None, error),
            };
            match error.kind() {
                Kind::Conflict => conflicts += 1,
                Kind::Unavailable | Kind::Timeout | Kind::Overloaded => {}
                _ => return Err(error),
            }
            // Writes get at least as much time as they were paused for.
            let jitter = self.env.entropy.next_u64() % u64::from(pause_ms);
            let wait = Duration::from_millis(u64::from(pause_ms) + jitter);
            if Instant::now() + 2 * wait >= deadline {
                let message = "timed out getting a view of all partitions; check with `distkv status` that all have a quorum, or raise the timeout";
                return Err(Error::new(Kind::Unavailable, message).because(error));
            }
            tokio::time::sleep(wait).await;
        }
    }

    async fn copy(
        &self,
        cut: &BackupReply,
        output: &mpsc::Sender<Output>,
        rate: u64,
        timeout: Duration,
    ) -> Result<()> {
        let send = async |item| {
            output.send(item).await.map_err(|_| Error::internal("the backup cannot be written"))
        };
        let header: Header = serde_json::from_slice(&cut.header).map_err(|error| {
            Error::internal("the backup's header does not parse").because(error)
        })?;
        let roots = u64::from(header.settings.partitions);
        let views = cut.holders.len() as u64;
        send(Output::Begin(Box::new(header))).await?;
        let mut limiter = RateLimiter::new(Duration::ZERO);
        for (nth, (node, &partition)) in (0_u64..).zip(cut.holders.iter().zip(&cut.partitions)) {
            let mut next = Some(Bytes::new());
            while let Some(start) = next {
                let started = Instant::now();
                let not_before = limiter.ready_at(started);
                if not_before > started {
                    tokio::time::sleep_until(not_before).await;
                }
                let read = Step::Read(message::ReadBlock { partition, start, with_locks: false });
                let reply = self.call_holder(cut, *node, read, timeout).await?;
                if rate > 0 {
                    limiter.charge(started, transfer_time(reply.bytes, rate));
                }
                next = reply.next;
                let totals =
                    Totals { keys: reply.keys, bytes: reply.bytes, omitted: reply.omitted };
                let complete = (nth + u64::from(next.is_none())) * roots / views;
                send(Output::Block(Block { compressed: reply.block, totals }, complete)).await?;
            }
        }
        send(Output::Finish).await
    }

    async fn renew(&self, cut: &BackupReply) -> Infallible {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            self.retain_views(cut, true).await;
        }
    }

    /// Renews or releases the views. A failure shows in the next read, and unreleased views expire.
    async fn retain_views(&self, cut: &BackupReply, keep: bool) {
        let mut nodes = BTreeSet::new();
        let sent = FuturesUnordered::new();
        for node in cut.holders.iter().filter(|node| nodes.insert(**node)) {
            sent.push(self.call_holder(cut, *node, Step::Keep(keep), RENEWAL_TIMEOUT));
        }
        sent.count().await;
    }

    fn call_holder(
        &self,
        cut: &BackupReply,
        node: u64,
        step: Step,
        timeout: Duration,
    ) -> futures::future::BoxFuture<'_, Result<BackupReply>> {
        let request = message::Backup { cut: cut.cut, node, step: Some(step), keeps_rules: true };
        let sent = retry::run(timeout, self.env.entropy.next_u64(), move |remaining| {
            self.peer_at(node).call(request.clone().into(), remaining)
        });
        sent.map(|reply| reply?.try_into()).boxed()
    }
}

/// The writer thread. Returns `None` if the queue is closed before `Finish`.
fn write(
    destination: Destination,
    opened: oneshot::Sender<()>,
    mut queue: mpsc::Receiver<Output>,
    progress: Option<OnProgress>,
) -> Result<Option<BackupInfo>> {
    let mut writer = Writer::open(destination)?;
    if opened.send(()).is_err() {
        return Ok(None);
    }
    while let Some(output) = queue.blocking_recv() {
        match output {
            Output::Begin(header) => writer.begin(*header)?,
            Output::Block(block, complete) => {
                writer.block(&block)?;
                progress.iter().for_each(|report| report(writer.progress(complete)));
            }
            Output::Finish => return writer.finish().map(Some),
        }
    }
    Ok(None)
}
