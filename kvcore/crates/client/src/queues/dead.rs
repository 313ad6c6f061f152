//! Takes jobs out of the dead-letter list: requeues or deletes them.

use std::time::Duration;

use kvcore_types::queue::{JobId, JobState, LISTED_JOBS, Phase, queue_prefix};
use kvcore_types::transaction::{Check, Part};
use kvcore_types::{Change, Error, Freshness, Kind, Outcome, Result};
use tokio::time::Instant;

use super::end::schedule;
use crate::Grouping;
use crate::operations::AsyncClient;
use crate::transaction::commit::nothing_applied;

impl AsyncClient {
    /// Deletes a job in any state. False if there is none.
    ///
    /// # Errors
    /// As [`commit`](AsyncClient::commit).
    pub async fn delete_job(&self, name: &[u8], id: &str, timeout: Duration) -> Result<bool> {
        let queue = queue_prefix(name)?;
        let id = JobId::parse(id)?;
        let keys = [id.value_key(&queue), id.state_key(&queue), id.error_key(&queue)];
        let part = Part::new([], keys.map(|key| Change::Delete { key }).into());
        Ok(self.commit(None, part, timeout).await?.contains(&Outcome::Deleted { existed: true }))
    }

    /// Makes a dead job ready, with no attempts. False if it is not dead.
    ///
    /// # Errors
    /// As [`commit`](AsyncClient::commit).
    pub async fn requeue_job(&self, name: &[u8], id: &str, timeout: Duration) -> Result<bool> {
        Ok(self.requeue(&queue_prefix(name)?, &[id.to_owned()], timeout).await? == 1)
    }

    /// Requeues the dead jobs, oldest first, and returns their number. The timeout applies to each 1,000.
    ///
    /// # Errors
    /// As [`commit`](AsyncClient::commit); `Timeout` if it failed after requeueing some.
    pub async fn requeue_dead_jobs(&self, name: &[u8], timeout: Duration) -> Result<u64> {
        let queue = queue_prefix(name)?;
        let mut requeued = 0;
        let all = async {
            // Limited to the initial count, because requeued jobs may be dead-lettered again at the same rate.
            let mut remaining = u64::MAX;
            while remaining > 0 {
                let page = remaining.min(LISTED_JOBS.into()) as u32;
                let listed = self.inspect_queue(&queue, page, Duration::ZERO, timeout).await;
                let listed = listed.map_err(nothing_applied)?;
                requeued += self.requeue(&queue, &listed.dead_ids, timeout).await?;
                remaining = remaining.min(listed.dead).saturating_sub(page.into());
            }
            Ok::<_, Error>(())
        };
        match all.await {
            Err(error) if requeued > 0 => {
                let partial =
                    Error::new(Kind::Timeout, "only some dead jobs were requeued; call again");
                Err(partial.with("requeued", requeued).because(error))
            }
            result => result.map(|()| requeued),
        }
    }

    /// Requeues those of the jobs that are dead in one commit, and returns their number.
    async fn requeue(&self, queue: &[u8], ids: &[String], timeout: Duration) -> Result<u64> {
        let ids = ids.iter().map(|id| JobId::parse(id)).collect::<Result<Vec<_>>>()?;
        let started = Instant::now();
        let remaining = || timeout.saturating_sub(started.elapsed());
        loop {
            let keys = ids.iter().map(|id| id.state_key(queue)).collect();
            let states =
                self.get_many_by(Grouping::Leaf, keys, Freshness::default(), remaining()).await;
            let mut checks = Vec::new();
            let mut writes = Vec::new();
            for (id, found) in ids.iter().zip(states.map_err(nothing_applied)?) {
                if let Some((state, revision)) = found.map_err(nothing_applied)?.value
                    && JobState::in_phase(&state, Phase::Dead).is_some()
                {
                    checks.push(Check::revision(id.state_key(queue), revision));
                    writes.push(schedule(id.state_key(queue), 0, Duration::ZERO)?.0);
                    writes.push(Change::Delete { key: id.error_key(queue) });
                }
            }
            let count = checks.len() as u64;
            match self.commit(None, Part::new(checks, writes), remaining()).await {
                Err(error) if error.kind() == Kind::Conflict => {}
                committed => return committed.map(|_| count),
            }
        }
    }
}
