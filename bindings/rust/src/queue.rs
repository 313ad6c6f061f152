//! `Queue` and `Job`.

use std::time::Duration;

use kvcore::api::{
    self, Bytes, ClaimOptions, DEDUP_WINDOW, DeadJob, Error, QueueInfo, QueueStats, Result,
};

use crate::call::{
    Call, Claim, Enqueue, EnqueueMany, EnqueueOnce, EnqueueOptions, OnceOptions, Pending,
};
use crate::db::Db;
use crate::lazy::{Lazy, run};
use crate::value::{IntoValue, copy};

/// A queue. Each job is delivered at least once, to one consumer at a time, in the order in which jobs became ready. A
/// retry, or a claim that is dropped just then, moves a job to the end.
///
/// Most services consume it with [`work`](Queue::work). A loop of your own looks like this:
///
/// ```
/// # use std::time::Duration;
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?;
/// # let stop = tokio::sync::Notify::new();
/// # let send = async |_: &[u8]| { stop.notify_one(); std::io::Result::Ok(()) };
/// let mail = db.queue("mail");
/// mail.put("ada@example.org").await?;
///
/// loop {
///     let job = tokio::select! {
///         job = mail.claim() => job?,
///         () = stop.notified() => break,
///     };
///     let ended = match send(job.value()).await {
///         Ok(()) => job.ack().await,
///         Err(_) => job.retry(Duration::from_secs(30) * job.attempts()).await,
///     };
///     if let Err(error) = ended {
///         eprintln!("job {} may run again: {error}", job.id());
///     }
/// }
/// assert_eq!(mail.stats().await?, distkv::QueueStats::default());
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a queue need not be created"]
pub struct Queue {
    pub(crate) name: Bytes,
    pub(crate) db: Db,
}

/// A claimed job, renewed in the background. Dropping the last clone without [`ack`](Job::ack) is a
/// [`retry`](Job::retry) after the claim's [backoff](Claim::backoff).
///
/// To make its writes happen exactly once, acknowledge it in their transaction:
///
/// ```
/// # #[tokio::main] async fn main() -> distkv::Result<()> {
/// # let db = distkv::builder().open().await?; db.queue("views").put("page/7").await?;
/// let job = db.queue("views").claim().await?;
/// db.transact(async |tx| {
///     tx.increment(job.value(), 1).await?;
///     tx.ack(&job).await
/// })
/// .await?;
/// assert_eq!(db.get("page/7").await?.unwrap(), "1");
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "dropping a job retries it"]
pub struct Job {
    pub(crate) job: api::Job,
    _db: Db,
}

/// # Queues
impl Db {
    /// The queue with this name, which has 1 to 200 bytes and no `/`. It need not be created.
    pub fn queue(&self, name: impl AsRef<[u8]>) -> Queue {
        Queue { name: copy(name), db: self.clone() }
    }

    /// Lists the queues that have jobs, sorted by name. The timeout applies to each request.
    pub fn queues(&self) -> Call<Vec<QueueInfo>> {
        Call(self.forward(|client, options| client.queues(options)))
    }
}

impl Queue {
    /// Adds a job, and returns its id.
    pub fn put(&self, value: impl IntoValue) -> Enqueue {
        let value = value.into_value();
        Enqueue(Lazy::on(self, async move |Queue { name, db }, EnqueueOptions { delay, call }| {
            run(db.raw().enqueue(name, value?, delay, call)).await
        }))
    }

    /// Adds up to 5,000 jobs and 16 MiB atomically and in order, and returns their ids.
    pub fn put_many(&self, values: impl IntoIterator<Item = impl IntoValue>) -> EnqueueMany {
        let values = values.into_iter().map(IntoValue::into_value).collect::<Result<_>>();
        EnqueueMany(Lazy::on(self, async move |Queue { name, db }, options: EnqueueOptions| {
            run(db.raw().enqueue_many(name, values?, options.delay, options.call)).await
        }))
    }

    /// Adds a job, unless the queue got one with the same `key`, of 1 to 1,024 bytes, within that job's
    /// [window](EnqueueOnce::window). Returns the id of either, so the call can be repeated after a timeout.
    pub fn put_once(&self, value: impl IntoValue, key: impl AsRef<[u8]>) -> EnqueueOnce {
        let value = value.into_value();
        let key = copy(key);
        EnqueueOnce(Lazy::on(self, async move |Queue { name, db }, options: OnceOptions| {
            let EnqueueOptions { delay, call } = options.enqueue;
            let window = options.window.unwrap_or(DEDUP_WINDOW);
            run(db.raw().enqueue_once(name, value?, key, window, delay, call)).await
        }))
    }

    /// Waits for a job, also through outages, and claims it.
    ///
    /// It is safe in `select!`: a job that arrives for a dropped future goes to the next `claim`, or to the end of the
    /// queue without using up an attempt.
    pub fn claim(&self) -> Claim<Job> {
        Claim(Lazy::on(self, async |queue, options| {
            let job = queue.claim_with(options).await?;
            job.ok_or_else(|| Error::internal("a claim without a time limit ended without a job"))
        }))
    }

    /// Claims a job, or returns `None` if none is ready. With [`timeout`](Claim::timeout) it waits that long for one.
    /// In a `select!` loop use [`claim`](Queue::claim), which reuses the request of a dropped future.
    pub fn try_claim(&self) -> Claim<Option<Job>> {
        Claim(Lazy::on(self, Queue::claim_with)).timeout(Duration::ZERO)
    }

    /// Counts the jobs, at a cost that does not depend on their number.
    pub fn stats(&self) -> Call<QueueStats> {
        let name = self.name.clone();
        Call(self.db.forward(|client, options| client.queue_stats(name, options)))
    }

    /// Returns the oldest `limit` jobs, at most 1,000, of the dead-letter list.
    pub fn dead(&self, limit: u32) -> Call<Vec<DeadJob>> {
        let name = self.name.clone();
        Call(self.db.forward(move |client, options| client.dead_jobs(name, limit, options)))
    }

    /// Moves a dead job to the end of the queue, with no attempts. Returns whether it was dead.
    pub fn requeue(&self, id: impl Into<String>) -> Call<bool> {
        let name = self.name.clone();
        let id = id.into();
        Call(self.db.forward(|client, options| client.requeue_job(name, id, options)))
    }

    /// Requeues all dead jobs, oldest first, and returns their number. It is not atomic.
    pub fn requeue_all(&self) -> Call<u64> {
        let name = self.name.clone();
        Call(self.db.forward(|client, options| client.requeue_dead_jobs(name, options)))
    }

    /// Deletes a job in any state, and returns whether it existed.
    pub fn delete(&self, id: impl Into<String>) -> Call<bool> {
        let name = self.name.clone();
        let id = id.into();
        Call(self.db.forward(|client, options| client.delete_job(name, id, options)))
    }

    async fn claim_with(self, options: ClaimOptions) -> Result<Option<Job>> {
        let job = run(self.db.raw().claim(self.name, options)).await?;
        Ok(job.map(|job| Job::new(job, self.db)))
    }
}

impl Job {
    pub(crate) fn new(job: api::Job, db: Db) -> Job {
        Job { job, _db: db }
    }

    /// The name of its queue.
    pub fn queue(&self) -> &[u8] {
        self.job.queue()
    }

    /// The job's id, which is the same in every attempt.
    pub fn id(&self) -> String {
        self.job.id()
    }

    /// The job's payload.
    pub fn value(&self) -> &Bytes {
        self.job.value()
    }

    /// How many times it has been claimed, including this time.
    pub fn attempts(&self) -> u32 {
        self.job.attempts()
    }

    /// Deletes the job, because it is done. Fails with [`Conflict`](crate::Kind::Conflict) if the claim has ended.
    pub fn ack(&self) -> Pending<()> {
        Pending(Lazy::on(self, async |this, ()| run(this.job.ack()).await))
    }

    /// Returns the job to the end of its queue after `delay`. After its last attempt it goes to the dead-letter list.
    pub fn retry(&self, delay: Duration) -> Pending<()> {
        Pending(Lazy::on(self, async move |this, ()| run(this.job.retry(delay)).await))
    }

    /// As [`retry`](Job::retry), with the claim's [backoff](Claim::backoff) as the delay. After the last attempt the
    /// dead-letter list keeps `error`.
    pub fn fail(&self, error: impl std::fmt::Display) -> Pending<()> {
        let error = format!("{error:#}");
        Pending(Lazy::on(self, async move |this, ()| run(this.job.fail(error)).await))
    }

    /// Returns the job to the end of its queue, without using up an attempt.
    pub fn release(&self) -> Pending<()> {
        Pending(Lazy::on(self, async |this, ()| run(this.job.release()).await))
    }

    /// Restarts the TTL of the claim. Fails with [`Conflict`](crate::Kind::Conflict) if it may be lost.
    pub fn renew(&self) -> Pending<()> {
        Pending(Lazy::on(self, async |this, ()| run(this.job.renew()).await))
    }

    /// Whether the claim has ended or may have expired, so that another consumer may have the job.
    pub fn is_lost(&self) -> bool {
        self.job.is_lost()
    }

    /// Completes when [`is_lost`](Job::is_lost) becomes true. The future does not keep the job claimed.
    pub fn lost(&self) -> Pending<()> {
        Pending::started(self.job.lost())
    }
}
