//! Asks the writer for a record before its interval has ended: for replies that wait, and to avoid a base.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;

use super::{Member, PERIOD};
use crate::service::backup::capture;

/// The pause after a failed request, and how often a request checks that its writer still leads.
const RETRY: Duration = Duration::from_millis(100);

/// Runs until it is dropped.
pub(super) async fn run(member: &Member<'_>) -> Infallible {
    let Member { core, state, .. } = member;
    let mut progress = state.progress.subscribe();
    loop {
        let awaited = progress.wait_for(|now| now.wanted_changes > now.archived_changes).map(drop);
        tokio::select! {
            biased;
            () = awaited => {}
            () = core.host.pause(PERIOD) => {
                if !would_avoid_base(member) {
                    continue;
                }
            }
        }
        let changes = state.signal.changes();
        match request(member).await {
            Some(stop) => {
                state.note_stop(stop);
                state.update(|now| now.archived_changes = changes);
            }
            None => tokio::time::sleep(RETRY).await,
        }
    }
}

/// Whether changed keys are about to be forgotten, or a replica that may soon lead does not know them.
fn would_avoid_base(member: &Member<'_>) -> bool {
    let Member { core, state, .. } = member;
    let has_new_replica = || {
        core.cluster.state().members.len() > 1
            && core.host.replicas().iter().any(|replica| replica.awaits_record_since().is_some())
    };
    state.failure().is_none() && (core.host.has_many_changes() || has_new_replica())
}

/// Waits for a record that has all that is committed now, and returns the number of its stop.
async fn request(member: &Member<'_>) -> Option<u64> {
    let leader = || member.core.cluster.metadata.group().leader().map(|(_, node)| node);
    let writer = leader()?;
    let deposed = async {
        while leader() == Some(writer) {
            tokio::time::sleep(RETRY).await;
        }
    };
    tokio::select! {
        biased;
        written = capture::request_record(member.core, writer).boxed() => {
            written.inspect_err(|error| tracing::debug!(%error, "no record was written")).ok()
        }
        () = deposed => None,
    }
}
