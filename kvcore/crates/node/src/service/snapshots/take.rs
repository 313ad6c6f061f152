//! Takes the cuts of snapshots, one at a time. Callers that wait together share one, and writes are paused for at most a tenth
//! of the time, whatever the callers do.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_rpc::convert;
use kvcore_rpc::message::ReadSnapshotReply;
use kvcore_types::{Bug, Error, Kind, Owner, Result, injected};
use tokio::time::Instant;

use crate::context::Core;
use crate::open_snapshots::{SharedCut, Turn};
use crate::pinned_views::Purpose;
use crate::service::backup::cut::Cut;
use crate::service::backup::views::MAX_PAUSE;

/// How long a cut may pause writes. It doubles with each failure in a row after the first.
const FIRST_PAUSE: Duration = Duration::from_millis(150);
const DOUBLINGS: u32 = 4;
/// After a pause, writes run for this many times as long.
const REST: u32 = 9;

pub(super) async fn take(
    core: &Core,
    owner: Owner,
    timeout: Duration,
) -> Result<ReadSnapshotReply> {
    let deadline = Instant::now() + timeout;
    let snapshots = &core.snapshots;
    let mut slot = snapshots.admit(owner)?;
    let id = core.env.entropy.next_u64();
    let reply = |cut: SharedCut| ReadSnapshotReply { id, ..(*cut).clone() };
    // A cut that has begun before the call may lack an earlier write.
    let begun = snapshots.cuts.load(Ordering::SeqCst);
    let mut turn = snapshots.turn.lock().await;
    if let Some((number, cut)) = turn.last
        && (number > begun || injected(Bug::EarlyCut))
    {
        match snapshots.share(id, cut, slot) {
            Ok(cut) => return Ok(reply(cut)),
            Err(unused) => slot = unused,
        }
    }
    if let Some(not_before) = turn.not_before.filter(|at| *at > Instant::now()) {
        tokio::time::sleep_until(not_before).await;
    }
    let number = snapshots.cuts.fetch_add(1, Ordering::SeqCst) + 1;
    let cut = cut(core, &mut turn, deadline).await.map_err(|error| {
        Error::new(Kind::Unavailable, "no view of all partitions could be taken").because(error)
    })?;
    turn.last = Some((number, cut.cut));
    snapshots.insert(id, cut.clone(), slot);
    Ok(reply(cut))
}

async fn cut(core: &Core, turn: &mut Turn, deadline: Instant) -> Result<SharedCut> {
    let timeout = deadline.saturating_duration_since(Instant::now());
    let first_pause = core.cluster.timers.for_network(FIRST_PAUSE).min(MAX_PAUSE);
    let doublings = turn.failures.saturating_sub(1).min(DOUBLINGS);
    // Only a success ends the doubling, so a caller with a short timeout must still get its try.
    let pause = (first_pause * (1 << doublings)).min(MAX_PAUSE).min(timeout / 4).max(first_pause);
    let cut =
        Cut::prepare(&core.service, &core.backups, Purpose::Snapshots, pause, timeout).await?;
    if cut.partitions.len() == 1 {
        cut.view_alone().await?;
    } else {
        let began = Instant::now();
        // The caller that has waited longest gets the turn. If its timeout cancelled the cut, the next would fare no better.
        if began + 2 * pause > deadline {
            return Err(Error::new(Kind::Timeout, "too little of the timeout was left"));
        }
        // This holds if the request is cancelled, which leaves the writes paused for the full time.
        turn.not_before = Some(began + (1 + REST) * pause);
        let summaries = cut.pin().await;
        let resumed = summaries.is_ok().then(|| began.elapsed());
        let finished = cut.finish(summaries).await;
        let paused = resumed.unwrap_or_else(|| began.elapsed()).min(pause);
        turn.not_before = Some(began + (1 + REST) * paused);
        turn.failures = if finished.is_ok() { 0 } else { turn.failures.saturating_add(1) };
        finished?;
    }
    let layout = cut.state.layout()?;
    Ok(Arc::new(ReadSnapshotReply {
        node: core.cluster.node.0,
        id: 0,
        cut: cut.id,
        roots: layout.roots().into(),
        rules: convert::rules_to_wire(&layout.rules),
        leaves: cut.partitions.clone(),
        holders: cut.holders.clone(),
    }))
}
