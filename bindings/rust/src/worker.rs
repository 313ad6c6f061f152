//! Runs async handlers for the core's worker, which decides when to claim, retry and stop.

use std::any::Any;
use std::fmt::Display;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::task::Poll;

use futures::future::{Either, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use kvcore::api::{JobOutcome, Result, Worker};

use crate::call::{Work, WorkOptions};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::queue::{Job, Queue};
use crate::value::copy;

impl Queue {
    /// Runs a clone of `handler` for each job, also through outages, until it is [stopped](Work::stop_on).
    ///
    /// `Ok` acknowledges the job, unless the handler has ended it, for example in a transaction. After an error or a panic
    /// the job is retried with backoff. Failures are `tracing` warnings under `distkv::queue`; without a subscriber they
    /// go to stderr.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> distkv::Result<()> {
    /// # let db = distkv::builder().open().await?;
    /// # let stop = tokio::sync::Notify::new();
    /// # let send = async |_: &[u8]| { stop.notify_one(); std::io::Result::Ok(()) };
    /// let mail = db.queue("mail");
    /// mail.put("ada@example.org").await?;
    ///
    /// mail.work(async |job| send(job.value()).await).concurrency(8).stop_on(stop.notified()).await?;
    /// assert_eq!(mail.stats().await?, distkv::QueueStats::default());
    /// # Ok(()) }
    /// ```
    ///
    /// The handlers run inside this future, so one that blocks its thread delays the others and the stop. Move such work
    /// to another thread, as with `spawn_blocking`. Dropping the future drops the running handlers, and returns their
    /// jobs without using up attempts.
    ///
    /// It fails only if waiting cannot help: for an invalid option, a missing permission or a closed store.
    pub fn work<'a, E, F>(&self, handler: impl FnOnce(Job) -> F + Clone + Send + 'a) -> Work<'a>
    where
        F: Future<Output = Result<(), E>> + Send + 'a,
        E: Display + 'a,
    {
        self.db.work([&self.name], handler)
    }
}

/// # Workers
impl Db {
    /// As [`Queue::work`], for 1 to 64 queues that take turns. [`Job::queue`] tells them apart.
    pub fn work<'a, E, F>(
        &self,
        queues: impl IntoIterator<Item = impl AsRef<[u8]>>,
        handler: impl FnOnce(Job) -> F + Clone + Send + 'a,
    ) -> Work<'a>
    where
        F: Future<Output = Result<(), E>> + Send + 'a,
        E: Display + 'a,
    {
        let queues = Vec::from_iter(queues.into_iter().map(copy));
        Work(Lazy::on(self, async move |db, WorkOptions { worker, mut stop }| {
            let worker = &db.raw().worker(&queues, worker)?;
            let db = &db;
            let running = &mut FuturesUnordered::new();
            let _stop = StopOnDrop(worker);
            let mut next = Some(run(worker.next()));
            poll_fn(move |context| {
                if stop.take_if(|stop| stop.poll_unpin(context).is_ready()).is_some() {
                    worker.stop();
                }
                while let Some(Poll::Ready(job)) =
                    next.as_mut().map(|claim| claim.poll_unpin(context))
                {
                    next = None;
                    // `stopped` reports an error too.
                    if let Ok(Some(job)) = job {
                        running.push(handle(worker, Job::new(job, db.clone()), handler.clone()));
                        next = Some(run(worker.next()));
                    }
                }
                while running.poll_next_unpin(context) == Poll::Ready(Some(())) {}
                if next.is_none() && running.is_empty() { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            run(worker.stopped()).await
        }))
    }
}

/// Must be dropped before the handlers, because a running worker counts a dropped job as a failure.
struct StopOnDrop<'a>(&'a Worker);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop_now();
    }
}

async fn handle<E: Display, F: Future<Output = Result<(), E>>>(
    worker: &Worker,
    job: Job,
    handler: impl FnOnce(Job) -> F,
) {
    let attempt = async {
        let handling = pin!(async { handler(job.clone()).await });
        match select(run(worker.cancellation(&job.job)), handling).await {
            // The worker has chosen the outcome itself.
            Either::Left(_) => JobOutcome::Released,
            Either::Right((Ok(()), _)) => JobOutcome::Done,
            Either::Right((Err(error), _)) => JobOutcome::Failed(format!("{error:#}")),
        }
    };
    let outcome = AssertUnwindSafe(attempt).catch_unwind().await;
    worker
        .finish(&job.job, outcome.unwrap_or_else(|panic| JobOutcome::Failed(panic_text(&*panic))));
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    format!("panic: {}", text.or(panic.downcast_ref().copied()).unwrap_or("no message"))
}
