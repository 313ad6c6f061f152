//! Enqueueing and acknowledging inside a transaction.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::queue::{JobId, queue_prefix};
use kvcore_types::transaction::Part;
use kvcore_types::{Change, Error, Result};

use super::commit::nothing_applied;
use super::{Transaction, ended};
use crate::queues::job::Job;

/// An attempt's queue operations, besides its writes.
#[derive(Default)]
pub(super) struct Jobs {
    /// The prefix of any queue that it adds to.
    queue: Option<Bytes>,
    acknowledged: Vec<Job>,
}

impl Transaction {
    /// Adds a job when the transaction commits.
    ///
    /// # Errors
    /// As [`write`](Transaction::write).
    pub fn enqueue(&self, name: &[u8], value: Bytes, delay: Duration) -> Result<JobId> {
        let fail = |error: &Error| self.fail(error.duplicate());
        let queue = queue_prefix(name).inspect_err(fail)?;
        let (id, part) = self.client.new_job(&queue, value, delay, None).inspect_err(fail)?;
        self.state.lock().as_mut().ok_or_else(ended)?.jobs.queue = Some(queue);
        self.write_all(part).map(|()| id)
    }

    /// Deletes a job when the transaction commits, and makes the commit depend on its claim.
    ///
    /// # Errors
    /// As [`write`](Transaction::write).
    pub fn ack(&self, job: &Job) -> Result<()> {
        self.fence(job.claim.fence())?;
        self.write_all(Part::new([], job.claim.deletes()))?;
        self.state.lock().as_mut().ok_or_else(ended)?.jobs.acknowledged.push(job.clone());
        Ok(())
    }

    fn write_all(&self, Part { writes, expiries, .. }: Part) -> Result<()> {
        writes.into_iter().enumerate().try_for_each(|(index, write)| match write {
            Change::Put { key, value } => self.write_with(key, Some(value), expiries.of(index)),
            Change::Delete { key } => self.write(key, None),
            Change::Add { key, by } => self.add(key, by),
        })
    }

    pub(super) async fn commit_with_jobs(&self, part: Part, jobs: &Jobs) -> Result<()> {
        if let Some(queue) = &jobs.queue {
            self.client
                .declare_queues(queue.clone(), self.remaining()?)
                .await
                .map_err(nothing_applied)?;
        }
        self.commit(part).await?;
        jobs.acknowledged.iter().for_each(|job| _ = job.holder.detach());
        Ok(())
    }
}
