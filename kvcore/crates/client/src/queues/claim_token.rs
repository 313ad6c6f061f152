//! Identifies the claim of a job.

use bytes::Bytes;
use kvcore_types::expiry::Fence;
use kvcore_types::queue::JobId;
use kvcore_types::{Change, Error, Kind, Revision};

/// The data needed to renew or end the claim of a job.
#[derive(Clone, Debug)]
pub struct Claim {
    /// The prefix of the queue's keys.
    pub queue: Bytes,
    /// The job.
    pub id: JobId,
    /// The revision of its state.
    pub token: Revision,
    /// Its attempts, including this one.
    pub attempts: u32,
    /// Whether this is its last attempt.
    pub last: bool,
}

impl Claim {
    /// The condition that the claim is still held.
    pub fn fence(&self) -> Fence {
        Fence { key: self.id.state_key(&self.queue), token: self.token }
    }

    /// The writes that acknowledge the job.
    pub fn deletes(&self) -> Vec<Change> {
        [self.id.value_key(&self.queue), self.id.state_key(&self.queue)]
            .map(|key| Change::Delete { key })
            .into()
    }
}

pub(crate) fn claim_lost() -> Error {
    let message = "the job is no longer claimed by this consumer, so nothing was written: it was acknowledged, retried or deleted, or the claim expired; claim the next job";
    Error::new(Kind::Conflict, message)
}
