//! Serves the claims and the counts of queues, at a partition's leader.

use std::time::Duration;

use crate::node::context::Disk;
use crate::node::host::Host;
use crate::partition::Replica;
use crate::rpc::convert;
use crate::rpc::message::{self, executed};
use crate::types::command::integer;
use crate::types::queue::{JobState, LISTED_JOBS, QueueStats};
use crate::types::{Command, Consistency, Result, Room};

pub(super) async fn claim(
    disk: &Disk,
    replica: &Replica,
    command: Command,
    room: Room,
    timeout: Duration,
) -> Result<Option<executed::Result>> {
    // Like a delete, it is admitted when space is low: consumers free space.
    disk.space.admit(true)?;
    let queue = command.mutation.keys().next().unwrap_or_default().to_vec();
    let Some((id, revision)) = replica.claim(command, timeout).await? else { return Ok(None) };
    // The session stores neither, so a retry reads them again. This replica has applied the claim.
    let value = replica.read(&id.value_key(&queue), Consistency::Stale).await?.0.map(|it| it.0);
    let state = replica.read(&id.state_key(&queue), Consistency::Stale).await?.0;
    let state =
        state.filter(|it| it.1 == revision).and_then(|it| JobState::decode(integer(&it.0)?));
    room.grow(value.as_ref().map_or(0, |value| value.len()))?;
    let attempts = state.map_or(0, |state| state.attempts);
    Ok(Some(executed::Result::Claimed(message::ClaimedJob {
        id: id.to_string(),
        revision,
        attempts,
        value,
    })))
}

pub(super) async fn inspect(
    host: &Host,
    replica: &Replica,
    request: &message::InspectQueue,
) -> Result<executed::Result> {
    let listed = request.dead.min(LISTED_JOBS) as usize;
    let (stats, ids) =
        replica.inspect_queue(request.queue.clone(), listed, &host.reads.lookups).await?;
    let QueueStats { ready, delayed, claimed, dead, oldest_age } = stats;
    let (oldest_age_ms, dead_ids) =
        (convert::millis(oldest_age), ids.iter().map(ToString::to_string).collect());
    Ok(executed::Result::Queue(message::InspectedQueue {
        ready,
        delayed,
        claimed,
        dead,
        oldest_age_ms,
        dead_ids,
    }))
}
