//! Renews and ends the claims of jobs.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::consumer::{ClaimOptions, JobOutcome, encode_dead_letter, error_text};
use kvcore_types::expiry::Expiry;
use kvcore_types::queue::{JobState, Phase};
use kvcore_types::transaction::Part;
use kvcore_types::{Change, Error, Kind, Result, limits};
use tokio::time::Instant;

use super::claim_token::{Claim, claim_lost};
use crate::operations::AsyncClient;

/// The write that makes a job ready after a delay.
pub(super) fn schedule(key: Bytes, attempts: u32, delay: Duration) -> Result<(Change, Expiry)> {
    let (phase, expiry) = match delay {
        Duration::ZERO => (Phase::Ready, Expiry::Never),
        _ if delay <= limits::LONGEST_TTL => (Phase::Delayed, Expiry::After(delay)),
        _ => {
            return Err(Error::invalid_argument("delay is out of range (0 to 100 years)"));
        }
    };
    Ok((Change::Put { key, value: JobState { phase, attempts }.encode() }, expiry))
}

impl AsyncClient {
    /// The delay after this attempt has failed, for a claim with the default options.
    pub fn default_backoff(&self, claim: &Claim) -> Duration {
        ClaimOptions::default().delay_after(claim.attempts, self.env.entropy.next_u64())
    }

    /// Ends an attempt. A job that has failed becomes ready after `delay`.
    ///
    /// # Errors
    /// `Conflict` if the claim is lost; as [`commit`](AsyncClient::commit).
    pub async fn end_job(
        &self,
        claim: &Claim,
        outcome: &JobOutcome,
        delay: Duration,
        timeout: Duration,
    ) -> Result<()> {
        let fence = claim.fence();
        let write = match outcome {
            JobOutcome::Done => {
                let part = Part::new([], claim.deletes());
                return self.commit_fenced(None, part, Some(fence), timeout).await.map(drop);
            }
            JobOutcome::Failed(_) => schedule(fence.key.clone(), claim.attempts, delay)?,
            JobOutcome::Released => return self.postpone(claim, Duration::ZERO, timeout).await,
        };
        match outcome {
            JobOutcome::Failed(error) if claim.last => {
                self.move_to_dead(claim, error, timeout).await
            }
            _ => self.write(write, Some(fence), None, timeout).await.map(drop),
        }
    }

    /// Makes a job ready after `delay`, without using up an attempt.
    pub(super) async fn postpone(
        &self,
        claim: &Claim,
        delay: Duration,
        timeout: Duration,
    ) -> Result<()> {
        let write = schedule(claim.fence().key, claim.attempts.saturating_sub(1), delay)?;
        self.write(write, Some(claim.fence()), None, timeout).await.map(drop)
    }

    async fn move_to_dead(&self, claim: &Claim, error: &str, timeout: Duration) -> Result<()> {
        let &Claim { ref queue, id, attempts, .. } = claim;
        let started = Instant::now();
        let commit = |error: &str| {
            let key = id.state_key(queue);
            let value = JobState { phase: Phase::Dead, attempts }.encode();
            let record = match error {
                "" => Change::Delete { key: id.error_key(queue) },
                _ => Change::Put {
                    key: id.error_key(queue),
                    value: encode_dead_letter(self.time().now_ms(), error),
                },
            };
            let part = Part::new([], vec![Change::Put { key, value }, record]);
            let remaining = timeout.saturating_sub(started.elapsed());
            self.commit_fenced(None, part, Some(claim.fence()), remaining)
        };
        match commit(error).await {
            // A queue that has reached its size quota accepts only the state.
            Err(refusal) if refusal.kind() == Kind::TooLarge => commit("").await?,
            committed => committed?,
        };
        let error = error_text(if error.is_empty() { "none was reported" } else { error });
        self.warn_of_job(claim, format_args!("moved to the dead-letter list; last error: {error}"));
        Ok(())
    }

    /// Restarts the TTL of a claim.
    ///
    /// # Errors
    /// As [`end_job`](AsyncClient::end_job).
    pub async fn renew_claim(&self, claim: &Claim, ttl: Duration, timeout: Duration) -> Result<()> {
        match self.set_ttl(claim.fence().key, Some(ttl), Some(claim.token), timeout).await {
            Ok(true) => Ok(()),
            Err(error) if error.kind() != Kind::Conflict => Err(error),
            _ => Err(claim_lost()),
        }
    }
}
