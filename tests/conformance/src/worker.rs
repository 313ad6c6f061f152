//! The script operation `work`.

use std::future::{pending, poll_fn};
use std::sync::{Mutex, PoisonError};
use std::task::{Poll, Waker};

use distkv::call::Work;
use distkv::{Db, Error, Job, Result};
use serde::Deserialize;

use crate::call::BuilderExt;
use crate::value::Data;

/// The arguments of `work`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Worker {
    queues: Vec<Data>,
    runs: usize,
    concurrency: Option<u32>,
    ttl_ms: Option<u64>,
    max_attempts: Option<u32>,
    backoff_ms: Option<u64>,
    max_backoff_ms: Option<u64>,
    time_limit_ms: Option<u64>,
    stop_timeout_ms: Option<u64>,
}

struct Records {
    lines: Vec<String>,
    stop: Waker,
}

impl Worker {
    /// Returns the sorted records of the handler.
    pub async fn run(self, db: Db) -> Result<Vec<String>> {
        let records = Mutex::new(Records { lines: Vec::new(), stop: Waker::noop().clone() });
        let records = || records.lock().unwrap_or_else(PoisonError::into_inner);
        let stop = poll_fn(|context| {
            records().stop.clone_from(context.waker());
            if records().lines.len() >= self.runs { Poll::Ready(()) } else { Poll::Pending }
        });
        let handler = |job: Job| {
            let [queue, value] = [job.queue(), job.value()].map(String::from_utf8_lossy);
            records().lines.push(format!("{queue} {value} {}", job.attempts()));
            records().stop.wake_by_ref();
            handle(&db, job)
        };
        db.work(self.queues, handler)
            .with(self.concurrency, Work::concurrency)
            .ms(self.ttl_ms, Work::ttl)
            .with(self.max_attempts, Work::max_attempts)
            .ms(self.backoff_ms, Work::backoff)
            .ms(self.max_backoff_ms, Work::max_backoff)
            .ms(self.time_limit_ms, Work::time_limit)
            .ms(self.stop_timeout_ms, Work::stop_timeout)
            .stop_on(stop)
            .await?;
        let mut lines = records().lines.clone();
        lines.sort();
        Ok(lines)
    }
}

async fn handle(db: &Db, job: Job) -> Result<()> {
    match (job.value().as_ref(), job.attempts()) {
        (b"fail", _) | (b"flaky", 1) => Err(Error::internal("boom")),
        (b"ack", _) => db.transact(async |tx| tx.ack(&job).await).await,
        (b"hang", _) => pending().await,
        _ => Ok(()),
    }
}
