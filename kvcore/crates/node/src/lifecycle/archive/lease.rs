//! Renews the lease under which a member serves after a final record.
//!
//! If a check finds no later epoch, any successor makes its claim after the check was sent. The successor then waits for
//! longer than the lease.

use std::ops::ControlFlow;
use std::time::Duration;

use kvcore_archive::Head;
use kvcore_types::Result;
use tokio::time::Instant;

use super::{End, Member, PERIOD};

/// After a final record, a cluster serves for this long from the sending of its last check for a successor.
const SERVING_LEASE: Duration = Duration::from_secs(2);
/// How long a successor waits after its claim: for that lease, and for the read leases and caches that were granted under it.
pub(super) const SUCCESSOR_WAIT: Duration = Duration::from_secs(3);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(600);

/// Returns when it finds a successor. It begins before the final record is written, so that no read waits for the first lease.
pub(super) async fn renew(member: &Member<'_>) -> End {
    let mut progress = member.state.progress.subscribe();
    let mut metadata = member.core.cluster.metadata.watch();
    let mut own = None;
    loop {
        while !is_needed(member) {
            // The channels close only on shutdown.
            tokio::select! {
                _ = progress.changed() => {}
                _ = metadata.changed() => {}
                () = member.core.host.pause(PERIOD) => {}
            }
        }
        let next = Instant::now() + RENEWAL_INTERVAL;
        let lease_end = member.core.env.clock.monotonic() + SERVING_LEASE;
        match check(member, &mut own).await {
            Ok(ControlFlow::Break(end)) => return end,
            Ok(ControlFlow::Continue(())) => member.state.update(|now| now.lease_end = lease_end),
            // The writer reports the archive's failures.
            Err(error) => tracing::debug!(%error, "cannot renew the lease of a stopping cluster"),
        }
        tokio::time::sleep_until(next).await;
    }
}

fn is_needed(member: &Member<'_>) -> bool {
    member.state.may_be_final() || member.is_stopping() && member.holds_data()
}

/// Looks for a successor. Once the cluster's `own` epoch is known, one request is enough.
async fn check(member: &Member<'_>, own: &mut Option<Head>) -> Result<ControlFlow<End>> {
    if let Some(head) = own
        && member.archive.is_latest(head).await?
    {
        return Ok(ControlFlow::Continue(()));
    }
    Ok(member.head().await?.map_continue(|head| *own = head))
}
