//! The one-shot commit that also adds and acknowledges jobs.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::queue::Claim;
use crate::client::operations::{Attempt, Client};
use crate::client::transaction::commit::{fenced, nothing_applied};
use crate::types::expiry::Fence;
use crate::types::queue::{JobId, queue_prefix};
use crate::types::transaction::Part;
use crate::types::{Outcome, Result, SessionId};

impl Client {
    /// Commits `part`, acknowledges `acks` and adds `jobs`, each a queue's name, a value and a delay. Returns the results
    /// of the part's writes, and the ids of the jobs.
    ///
    /// # Errors
    /// As [`commit_fenced`](Client::commit_fenced), [`ack_job`](Client::ack_job) and [`enqueue`](Client::enqueue).
    pub async fn commit_jobs(
        &self,
        attempt: Option<Attempt>,
        mut part: Part,
        fence: Option<Fence>,
        acks: &[Claim],
        jobs: Vec<(Bytes, Bytes, Duration)>,
        timeout: Duration,
    ) -> Result<(Vec<Outcome>, Vec<JobId>)> {
        let (begun, writes) = (Instant::now(), part.writes.len());
        let (mut ids, mut any_queue) = (Vec::new(), None);
        for (index, (name, value, delay)) in (0_u64..).zip(jobs) {
            // Ids derive from the attempt. The index goes into bits that its sequence does not change.
            let seed =
                attempt.map(|it| Attempt { session: SessionId(it.session.0 ^ index << 48), ..it });
            let (id, job) =
                self.new_job(any_queue.insert(queue_prefix(&name)?), value, delay, seed)?;
            for (at, write) in job.writes.into_iter().enumerate() {
                part.expiries.set(part.writes.len(), job.expiries.of(at));
                part.writes.push(write);
            }
            ids.push(id);
        }
        part.writes.extend(acks.iter().flat_map(Claim::deletes));
        if let Some(queue) = any_queue {
            self.declare_queues(queue, timeout).await.map_err(nothing_applied)?;
        }
        let fences = Vec::from_iter(acks.iter().map(Claim::fence).chain(fence));
        let left = timeout.saturating_sub(begun.elapsed());
        let mut outcomes = fenced(part, &fences, |part| self.commit(attempt, part, left)).await?;
        outcomes.truncate(writes);
        Ok((outcomes, ids))
    }
}
