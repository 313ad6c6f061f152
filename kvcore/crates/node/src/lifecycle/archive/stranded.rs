//! Ends a cluster that has lost a quorum after its final record, as when the old members of a deploy exit before the new ones
//! have their data.
//!
//! The archive has everything, so the members that remain start again as new nodes and recover from it. The epoch is closed
//! first. Otherwise the stop could still be cancelled, while members discard data that the cluster then needs.

use std::ops::ControlFlow;
use std::time::Duration;

use kvcore_state::metadata::is_stopping;
use kvcore_types::{Bug, Result, injected};
use tokio::time::Instant;

use super::{End, Member, PERIOD, leads};
use crate::admin::availability;

/// Long enough for an election, and for members that restart together to find each other.
const WAIT: Duration = Duration::from_secs(5);

/// Returns when the epoch is closed.
pub(super) async fn run(member: &Member<'_>) -> End {
    let mut first = None;
    loop {
        member.core.host.pause(PERIOD).await;
        if !is_stranded(member) {
            first = None;
            continue;
        }
        match close_if_silent(member, &mut first).await {
            Ok(Some(end)) => return end,
            Ok(None) => {}
            // The watcher or the writer reports the archive's failures.
            Err(error) => tracing::debug!(%error, "cannot close the epoch of a stopped cluster"),
        }
    }
}

/// The metadata leader decides for the partitions. A member that waits for its own exit leaves the epoch open, since the
/// others may restart on their disks.
fn is_stranded(member: &Member<'_>) -> bool {
    let cluster = &member.core.cluster;
    let lacks_quorum = || match leads(cluster) {
        true => !availability::has_quorums(cluster),
        false => !cluster.metadata.group().has_working_leader() && member.holds_data(),
    };
    is_stopping(member.state.get().recorded_stop)
        && member.core.options.ephemeral
        && !cluster.process.drain_state().phase.is_saved()
        && lacks_quorum()
        && !injected(Bug::UnclosedEpoch)
}

/// `first` is when the node first saw the head as it is, with its fingerprint. A quorum from which the node is only cut off
/// keeps writing heartbeats.
async fn close_if_silent(
    member: &Member<'_>,
    first: &mut Option<(Instant, [u64; 3])>,
) -> Result<Option<End>> {
    let head = match member.head().await? {
        ControlFlow::Break(end) => return Ok(Some(end)),
        ControlFlow::Continue(head) => head.filter(|head| head.is_final()),
    };
    let Some(head) = head else { return Ok(None) };
    if !leads(&member.core.cluster) {
        first.take_if(|(_, fingerprint)| *fingerprint != head.fingerprint());
    }
    let (since, _) = first.get_or_insert_with(|| (Instant::now(), head.fingerprint()));
    if since.elapsed() < WAIT || !member.archive.close(&head, member.now_ms()).await? {
        return Ok(None);
    }
    Ok(member.head().await?.break_value())
}
