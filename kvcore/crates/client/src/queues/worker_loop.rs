//! A worker's task. For each queue it claims jobs for the free slots and stores their outcomes, both in batches.
//!
//! A worker outlasts a recovery, so each request goes through the latest client.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Fuse, FusedFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore_types::consumer::JobOutcome;
use kvcore_types::queue::{CLAIMED_JOBS, queue_label};
use kvcore_types::transaction::Part;
use kvcore_types::{Error, Kind, Result};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::claim::WAIT;
use super::job::Job;
use super::last_attempts::Admitted;
use super::worker::{Stage, Worker, closed};

/// How long the handlers of a batch get to return, so that one commit acknowledges them and one claim refills their slots.
const BATCH_WAIT: Duration = Duration::from_millis(1);
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The minimum time between polls, which a node may answer without waiting.
const POLL: Duration = Duration::from_millis(50);
/// How long a request waits for a ready job without claiming it.
const IDLE_WAIT: Duration = Duration::from_secs(10);
/// How long a job is postponed if it may not run beside the worker's other last attempts.
const POSTPONEMENT: Duration = Duration::from_secs(1);
/// How long a stopping worker waits for a claim in flight, in order to release its jobs.
const FINAL_CLAIM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the worker tries to store outcomes after the stop timeout.
const FINAL_STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between warnings during an outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How often the worker checks whether interrupted handlers block it.
const BLOCKED_CHECK: Duration = Duration::from_secs(3);

type Claimed<'a> = Vec<(Job, OwnedSemaphorePermit, Option<Admitted<'a>>)>;

/// Counts a queue as having no ready job.
struct Idle<'a>(&'a AtomicUsize);

impl Idle<'_> {
    fn new(count: &AtomicUsize) -> Idle<'_> {
        count.fetch_add(1, Ordering::Relaxed);
        Idle(count)
    }
}

impl Drop for Idle<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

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
        let queues = FuturesUnordered::from_iter(self.queues.iter().map(|queue| self.serve(queue)));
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
            let is_blocked = self.interrupted.jobs().len() >= self.options.concurrency as usize;
            checks = if is_blocked { checks + 1 } else { 0 };
            if checks % (WARNING_INTERVAL.as_secs() / BLOCKED_CHECK.as_secs()) == 2 {
                self.warn("the worker runs no jobs, because all its handlers have lost theirs and do not return; restart it, and give their calls timeouts");
            }
        }
    }

    fn warn(&self, message: &str) {
        self.queues
            .iter()
            .for_each(|queue| self.client.warn_of_queue(queue, format_args!("{message}")));
    }

    /// Serves one queue until the worker is stopping and each of its jobs has a stored outcome.
    async fn serve(&self, queue: &Bytes) {
        let mut claiming = Fuse::terminated();
        let mut running = FuturesUnordered::new();
        let mut finished = Vec::new();
        let mut acknowledging = FuturesUnordered::new();
        let mut returning = FuturesUnordered::new();
        let mut unacknowledged = 0;
        loop {
            let not_done = |(_, outcome): &mut (Job, JobOutcome)| *outcome != JobOutcome::Done;
            returning.extend(
                finished.extract_if(.., not_done).map(|outcome| self.store(outcome, false)),
            );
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
                    running.extend(jobs.into_iter().map(|(job, slot, admitted)| {
                        self.deliver(job, slot).inspect(move |_| drop(admitted))
                    }));
                    let quick = running.by_ref().take(count).take_until(sleep(BATCH_WAIT));
                    finished.extend(quick.collect::<Vec<_>>().await.into_iter().flatten());
                }
                else => return,
            }
        }
    }

    /// Claims at least one job, retrying during outages. Returns none if the worker stops.
    async fn claim(&self, queue: &Bytes) -> Claimed<'_> {
        let mut is_idle = false;
        let mut warned = None::<Instant>;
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

    async fn try_claim(&self, queue: &Bytes, is_idle: bool) -> Result<Claimed<'_>> {
        // A claim that waits holds its slots, which the other queues need.
        let shares_slots = self.queues.len() > 1;
        let first_slot = async {
            if shares_slots && is_idle && !self.has_ready_job(queue).await? {
                return Ok(None);
            }
            let slot = self.slots.clone().acquire_owned().await.ok();
            self.last_attempts.allow_claims().await;
            Ok::<_, Error>(slot)
        };
        let first = tokio::select! {
            biased;
            () = self.reached(Stage::Stopping) => None,
            slot = first_slot => slot?,
        };
        let Some(first) = first else { return Ok(Vec::new()) };
        let free = std::iter::from_fn(|| self.slots.clone().try_acquire_owned().ok());
        let busy = self.queues.len().saturating_sub(self.idle_queues.load(Ordering::Relaxed));
        let share = (self.options.concurrency as usize).div_ceil(busy.max(1));
        let slots =
            Vec::from_iter([first].into_iter().chain(free).take(share.min(CLAIMED_JOBS.into())));
        let count = slots.len() as u16;
        let wait = if shares_slots { Duration::ZERO } else { WAIT };
        let jobs = tokio::select! {
            biased;
            jobs = self.client.latest().claim_once(queue, self.options.claim(), count, wait, self.timeout) => jobs?,
            () = self.reached(Stage::Stopping).then(|()| sleep(FINAL_CLAIM_TIMEOUT)) => Vec::new(),
        };
        let mut claimed = Vec::new();
        let mut postponed = Vec::new();
        for (job, slot) in jobs.into_iter().zip(slots) {
            match self.last_attempts.admit(&job, self.options.ttl) {
                Some(admitted) => claimed.push((job, slot, Some(admitted))),
                None => postponed.push(self.postpone(job).map(|job| Some((job?, slot, None)))),
            }
        }
        // Before any handler starts, since one may end the process.
        claimed.extend(join_all(postponed).await.into_iter().flatten());
        Ok(claimed)
    }

    /// Returns the job if it has to run now, because a node that is low on space lets it only expire or be acknowledged.
    async fn postpone(&self, job: Job) -> Option<Job> {
        match self.client.latest().postpone(&job.claim, POSTPONEMENT, self.timeout).await {
            Ok(()) => _ = job.holder.detach(),
            Err(error) if error.kind() == Kind::StorageFull => return Some(job),
            // Dropping the job releases it.
            Err(_) => {}
        }
        None
    }

    /// Waits for a ready job for a limited time, without claiming it.
    async fn has_ready_job(&self, queue: &Bytes) -> Result<bool> {
        let started = Instant::now();
        let _idle = Idle::new(&self.idle_queues);
        let ready =
            self.client.latest().inspect_queue(queue, 0, IDLE_WAIT, self.timeout).await?.ready > 0;
        if !ready {
            sleep_until(started + POLL).await;
        }
        Ok(ready)
    }

    async fn acknowledge(&self, done: Vec<(Job, JobOutcome)>) {
        let client = self.client.latest();
        let claims = Vec::from_iter(done.iter().map(|(job, _)| job.claim.clone()));
        let all =
            client.commit_jobs(None, Part::default(), None, &claims, Vec::new(), self.timeout);
        // One lost claim fails the whole commit.
        if let Err(error) = all.await {
            let maybe_stored = error.kind().maybe_applied();
            join_all(done.into_iter().map(|outcome| self.store(outcome, maybe_stored))).await;
        }
    }

    /// Stores one outcome, retrying during outages.
    async fn store(&self, (job, outcome): (Job, JobOutcome), mut maybe_stored: bool) {
        let claim = &job.claim;
        let mut warned = false;
        while let Err(error) =
            self.client.latest().end_job(claim, &outcome, job.backoff, self.timeout).await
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
