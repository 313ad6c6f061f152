//! A worker's task. For each queue it claims jobs for the free slots and stores their outcomes, both in batches.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{Fuse, FusedFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::claim::WAIT;
use super::job::Job;
use super::worker::{Stage, Worker, closed};
use crate::types::consumer::JobOutcome;
use crate::types::queue::{CLAIMED_JOBS, queue_label};
use crate::types::transaction::Part;
use crate::types::{Error, Kind, Result};

/// How long the handlers of a batch get to return, so that one commit acknowledges them and one claim refills their slots.
const BATCH_WAIT: Duration = Duration::from_millis(1);
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The minimum time between polls, because nodes of older versions answer without waiting.
const POLL: Duration = Duration::from_millis(50);
/// How long a stopping worker waits for a claim in flight, in order to release its jobs.
const FINAL_CLAIM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the worker tries to store outcomes after the stop timeout.
const FINAL_STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between warnings during an outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How often the worker checks whether interrupted handlers block it.
const BLOCKED_CHECK: Duration = Duration::from_secs(3);

type Claimed = Vec<(Job, OwnedSemaphorePermit)>;

/// Whether retrying cannot help.
fn is_permanent(error: &Error) -> bool {
    error.kind().is_denial()
        || matches!(error.kind(), Kind::InvalidArgument | Kind::TooLarge | Kind::Unsupported)
}

impl Worker {
    pub(super) async fn run(&self) {
        let mut closing = self.client.background.closing.subscribe();
        let deadline = async {
            let stop_timeout = self
                .reached(Stage::Stopping)
                .then(|()| timeout(self.options.stop_timeout, self.reached(Stage::Releasing)));
            tokio::select! {
                biased;
                _ = stop_timeout => {}
                _ = closing.wait_for(|closing| *closing) => if self.is_running() { self.fail(closed()) },
            }
            self.stop_now();
            sleep(FINAL_STORE_TIMEOUT).await;
            self.warn("the worker stopped while the store was unavailable, so its last jobs may run again");
        };
        let queues = FuturesUnordered::from_iter(self.queues.iter().map(|it| self.serve(it)));
        tokio::select! {
            biased;
            () = deadline => {}
            () = self.report_blocking() => {}
            () = queues.collect::<()>() => {}
        }
    }

    /// Warns while handlers that ignore their interruption have all slots. It never returns.
    async fn report_blocking(&self) {
        let mut checks = 0;
        loop {
            sleep(BLOCKED_CHECK).await;
            checks = if self.is_blocked() { checks + 1 } else { 0 };
            if checks % (WARNING_INTERVAL.as_secs() / BLOCKED_CHECK.as_secs()) == 2 {
                self.warn("the worker runs no jobs, because all its handlers have lost theirs and do not return; restart it, and give their calls timeouts");
            }
        }
    }

    fn warn(&self, message: &str) {
        self.queues.iter().for_each(|it| self.client.warn_of_queue(it, format_args!("{message}")));
    }

    /// Serves one queue until the worker is stopping and each of its jobs has a stored outcome.
    async fn serve(&self, queue: &Bytes) {
        let (mut claiming, mut running, mut finished) =
            (Fuse::terminated(), FuturesUnordered::new(), Vec::new());
        let (mut acknowledging, mut returning) = (FuturesUnordered::new(), FuturesUnordered::new());
        let mut unacknowledged = 0;
        loop {
            let not_done = |(_, outcome): &mut (Job, JobOutcome)| *outcome != JobOutcome::Done;
            returning.extend(finished.extract_if(.., not_done).map(|it| self.store(it, false)));
            if !finished.is_empty() && acknowledging.len() < 2 {
                let count = finished.len();
                unacknowledged += count;
                let batch = self.acknowledge(std::mem::take(&mut finished));
                acknowledging.push(batch.map(move |()| count));
            }
            // A crash repeats the jobs whose outcomes are not stored, so their number is limited.
            let unstored = finished.len() + unacknowledged + returning.len();
            let is_behind = unstored > self.options.concurrency as usize;
            if claiming.is_terminated() && self.is_running() && !is_behind {
                claiming = self.claim(queue).boxed().fuse();
            }
            tokio::select! {
                biased;
                Some(count) = acknowledging.next() => unacknowledged -= count,
                Some(()) = returning.next() => {}
                Some(first) = running.next() => {
                    finished.extend(first);
                    finished.extend(std::iter::from_fn(|| running.next().now_or_never()?).flatten());
                }
                jobs = &mut claiming, if !claiming.is_terminated() => {
                    let count = jobs.len();
                    running.extend(jobs.into_iter().map(|(job, slot)| self.deliver(job, slot)));
                    let quick = running.by_ref().take(count).take_until(sleep(BATCH_WAIT));
                    finished.extend(quick.collect::<Vec<_>>().await.into_iter().flatten());
                }
                else => return,
            }
        }
    }

    /// Claims at least one job, retrying during outages. Returns none if the worker stops.
    async fn claim(&self, queue: &Bytes) -> Claimed {
        let (mut is_idle, mut warned) = (false, None::<Instant>);
        while self.is_running() {
            match self.try_claim(queue, is_idle).await {
                Ok(jobs) => {
                    if warned.take().is_some() && self.is_running() {
                        tracing::info!(target: "distkv::queue", queue = %queue_label(queue), "the worker can claim jobs again");
                    }
                    if !jobs.is_empty() {
                        return jobs;
                    }
                }
                Err(error) if error.kind() == Kind::NotFound => {}
                Err(error) if is_permanent(&error) => {
                    self.fail(error.with("queue", queue_label(queue)))
                }
                Err(error) => {
                    if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                        warned = Some(Instant::now());
                        self.client.warn_of_queue(
                            queue,
                            format_args!("the worker cannot claim jobs, and keeps trying: {error}"),
                        );
                    }
                    sleep(RETRY_DELAY).await;
                }
            }
            is_idle = true;
        }
        Vec::new()
    }

    async fn try_claim(&self, queue: &Bytes, is_idle: bool) -> Result<Claimed> {
        // A claim that waits holds its slots, which the other queues need.
        let shares_slots = self.queues.len() > 1;
        let first_slot = async {
            if shares_slots && is_idle && !self.has_ready_job(queue).await? {
                return Ok(None);
            }
            Ok::<_, Error>(self.slots.clone().acquire_owned().await.ok())
        };
        let first = tokio::select! {
            biased;
            () = self.reached(Stage::Stopping) => None,
            slot = first_slot => slot?,
        };
        let Some(first) = first else { return Ok(Vec::new()) };
        let free = std::iter::from_fn(|| self.slots.clone().try_acquire_owned().ok());
        let share = (self.options.concurrency as usize).div_ceil(self.queues.len());
        let slots =
            Vec::from_iter([first].into_iter().chain(free).take(share.min(CLAIMED_JOBS.into())));
        let (count, wait) = (slots.len() as u16, if shares_slots { Duration::ZERO } else { WAIT });
        tokio::select! {
            biased;
            jobs = self.client.claim_once(queue, self.options.claim(), count, wait, self.timeout) => {
                Ok(jobs?.into_iter().zip(slots).collect())
            }
            () = self.reached(Stage::Stopping).then(|()| sleep(FINAL_CLAIM_TIMEOUT)) => Ok(Vec::new()),
        }
    }

    /// Waits for a ready job for a limited time, without claiming it.
    async fn has_ready_job(&self, queue: &Bytes) -> Result<bool> {
        let started = Instant::now();
        let ready = self.client.inspect_queue(queue, 0, WAIT, self.timeout).await?.ready > 0;
        if !ready {
            sleep_until(started + POLL).await;
        }
        Ok(ready)
    }

    async fn acknowledge(&self, done: Vec<(Job, JobOutcome)>) {
        let (client, claims) =
            (&self.client, Vec::from_iter(done.iter().map(|(job, _)| job.claim.clone())));
        let all =
            client.commit_jobs(None, Part::default(), None, &claims, Vec::new(), self.timeout);
        // One lost claim fails the whole commit.
        if let Err(error) = all.await {
            let maybe_stored = error.kind().maybe_applied();
            join_all(done.into_iter().map(|it| self.store(it, maybe_stored))).await;
        }
    }

    /// Stores one outcome, retrying during outages.
    async fn store(&self, (job, outcome): (Job, JobOutcome), mut maybe_stored: bool) {
        let (claim, mut warned) = (&job.claim, false);
        while let Err(error) = self.client.end_job(claim, &outcome, job.backoff, self.timeout).await
        {
            let is_lost = error.kind() == Kind::Conflict;
            if is_lost && (maybe_stored || outcome != JobOutcome::Done) {
                return;
            }
            if !std::mem::replace(&mut warned, true) {
                self.client.warn_of_job(
                    claim,
                    format_args!("the outcome is not stored, so the job may run again: {error}"),
                );
            }
            // A node low on space accepts only claims and acknowledgements, which must continue in order to free space.
            let is_refused = error.kind() == Kind::StorageFull && outcome != JobOutcome::Done;
            if is_lost || is_refused || is_permanent(&error) {
                return;
            }
            maybe_stored |= error.kind().maybe_applied();
            sleep(RETRY_DELAY).await;
        }
    }
}
