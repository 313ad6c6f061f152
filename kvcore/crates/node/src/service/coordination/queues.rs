//! Serves queue claims and statistics at a partition's leader.

use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::{self, executed};
use kvcore_state::partition::Replica;
use kvcore_types::command::integer;
use kvcore_types::queue::{JobState, LISTED_JOBS, QueueStats};
use kvcore_types::{Command, Consistency, MemoryPermit, Result, limits};

use crate::context::Disk;
use crate::host::Host;

pub(super) async fn claim(
    disk: &Disk,
    replica: &Replica,
    command: Command,
    permit: MemoryPermit,
    timeout: Duration,
) -> Result<Option<executed::Result>> {
    // Like a delete, it is admitted when space is low: consumers free space.
    disk.space.admit(true)?;
    let queue = command.mutation.keys().next().unwrap_or_default().to_vec();
    let mut jobs = Vec::new();
    let mut bytes = 0;
    for (id, revision) in replica.claim(command, timeout).await? {
        // The session stores neither value nor attempts, so a retry rereads them. This replica has applied the claim.
        let mut value = None;
        let value_omitted = bytes >= limits::PAGE_BYTES;
        if !value_omitted {
            value = replica
                .read(&id.value_key(&queue), Consistency::Stale.into())
                .await?
                .0
                .map(|stored| stored.0);
        }
        let state = replica.read(&id.state_key(&queue), Consistency::Stale.into()).await?.0;
        let state = state
            .filter(|stored| stored.1 == revision)
            .and_then(|stored| JobState::decode(integer(&stored.0)?));
        bytes += value.as_ref().map_or(0, |value| value.len());
        let attempts = state.map_or(0, |state| state.attempts);
        let expired = replica.report_expired_claim(id, attempts);
        jobs.push(message::ClaimedJob {
            id: id.to_string(),
            after_expiry: expired.is_some(),
            needs_backoff: expired == Some(true),
            revision,
            attempts,
            value,
            value_omitted,
            others: Vec::new(),
        });
    }
    permit.grow(bytes)?;
    let mut jobs = jobs.into_iter();
    Ok(jobs.next().map(|first| {
        executed::Result::Claimed(message::ClaimedJob { others: jobs.collect(), ..first })
    }))
}

pub(super) async fn inspect(
    host: &Host,
    replica: &Replica,
    request: &message::InspectQueue,
    timeout: Duration,
) -> Result<executed::Result> {
    if request.wait_ms > 0 {
        replica.wait_for_job(&request.queue, request.wait_ms, timeout).await?;
    }
    let listed = request.dead.min(LISTED_JOBS) as usize;
    let (stats, jobs) =
        replica.inspect_queue(request.queue.clone(), listed, &host.reads.lookups).await?;
    let QueueStats { ready, delayed, claimed, dead, oldest_age, .. } = stats;
    let (dead_ids, died_at_ms) =
        jobs.iter().map(|(id, time_ms)| (id.to_string(), *time_ms)).unzip();
    Ok(executed::Result::Queue(message::InspectedQueue {
        ready,
        delayed,
        claimed,
        dead,
        oldest_age_ms: convert::millis(oldest_age),
        dead_ids,
        died_at_ms,
    }))
}
