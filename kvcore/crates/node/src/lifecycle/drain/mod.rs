//! Makes the cluster independent of an ephemeral node that is about to end.
//!
//! The node asks to leave, but does not report that to the metadata leader, which therefore keeps it as a member until it
//! closes. A signal handler, a hook and a close only make requests, and read the status.
//!
//! - `machine` decides each step, as a pure function. `scenarios.txt` has its tests.
//! - `attempt` observes the node for it, and carries out its actions. `status` words its outcomes.
//! - `absent` knows the instances that may still return or arrive.
//! - `control` holds the requests and the status, across restarts of the node in its process.
//! - `directory` exchanges them with other processes.

mod absent;
mod attempt;
mod control;
mod directory;
mod machine;
mod status;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvcore_types::{Error, Result};
use tokio::time::Instant;

use self::absent::Absent;
use self::attempt::Attempt;
pub use self::control::Drain;
pub(super) use self::directory::DirectoryRequests;
use self::machine::{Outcome, Step};
use super::archive::mark_if_abandoned;
use super::waiting::{CopyLog, warn_of_risk};
use crate::context::{Core, Phase};
use crate::planner::timers::REMOVAL;
use crate::storage::drain_file::DrainStatus;

/// The time between two steps during a drain, and otherwise.
const PERIOD: Duration = Duration::from_millis(50);
const IDLE_PERIOD: Duration = Duration::from_millis(500);

/// Drains an ephemeral node while that is requested, and makes it stay otherwise. Runs until it departs.
pub(super) async fn run(core: Arc<Core>, drain: Arc<Drain>) {
    let mut departed = core.departed.subscribe();
    drain.set_status(DrainStatus::Serving);
    let _listed = attempt::register(core.cluster.node);
    tokio::select! {
        biased;
        _ = departed.wait_for(Option::is_some) => {}
        () = take_steps(&core, &drain) => {}
    }
    let failure = departed.borrow().as_ref().and_then(|departure| departure.outcome().err());
    drain.set_status(failure.as_ref().map_or(DrainStatus::Drained, DrainStatus::failed));
}

/// Drains a node that closes. Returns when it may stop, or after the drain timeout or `limit`.
///
/// # Errors
/// The drain's failure, if the node has an archive. A node without one is expected to lose its data in the end, and only warns.
pub(super) async fn before_stop(core: &Core, drain: &Drain, limit: Duration) -> Result<()> {
    let process = &core.cluster.process;
    process.closing.store(true, Ordering::Relaxed);
    let mut departed = core.departed.subscribe();
    if let Some(departure) = &*departed.borrow() {
        return process.archive.as_ref().map_or(Ok(()), |_| departure.outcome());
    }
    let began = Instant::now();
    let limit = core.options.drain_limit().min(limit);
    drain.request(limit);
    let outcome = loop {
        let timed_out = began.elapsed() >= limit;
        // In this phase, the status may still be that of a drain before the close.
        let is_current = process.drain_state().phase != Phase::Saved || departed.borrow().is_some();
        match drain.status().outcome(timed_out).filter(|_| is_current || timed_out) {
            Some(outcome) => break outcome,
            None => tokio::time::sleep(PERIOD.min(limit.saturating_sub(began.elapsed()))).await,
        }
    };
    match outcome {
        _ if process.drain_state().phase.is_saved() => {}
        Ok(()) => {
            mark_if_abandoned(core).await;
            drop(tokio::time::timeout(REMOVAL, departed.wait_for(Option::is_some)).await);
        }
        Err(error) if process.archive.is_some() => {
            let message =
                "the node has stopped, but acknowledged writes may be only in its directory";
            return Err(Error::new(error.kind(), message).because(error));
        }
        Err(error) => warn_of_risk(error.to_string()).await,
    }
    Ok(())
}

async fn take_steps(core: &Core, drain: &Drain) {
    let cluster = &core.cluster;
    let mut watch = cluster.metadata.watch();
    let mut absent = Absent::new(cluster.node);
    let mut attempt = Attempt::new();
    let mut previous = Outcome::Serving;
    let mut log = CopyLog::new("the drain");
    loop {
        let left = drain.time_left();
        let was_requested = previous != Outcome::Serving;
        let state = watch.borrow_and_update().clone();
        absent.observe(&state, &cluster.routable(), was_requested, Instant::now());
        if left.is_some() != was_requested {
            attempt = Attempt::new();
        }
        let seen = attempt.observe(core, &absent, left);
        let Step { state, outcome, action } =
            machine::step(cluster.process.drain_state().phase, &seen);
        // The status first, so that a close finds none that is older than the phase.
        drain.set_status(status::of(outcome, core, &absent, &attempt));
        cluster.process.set_drain_state(state);
        // The callers have reported a failure, and the advice to keep the directory.
        if left == Some(Duration::ZERO) && previous != outcome && outcome == Outcome::Drained {
            tracing::warn!("the drain has succeeded after its time limit, so the data is safe");
        }
        log_change(std::mem::replace(&mut previous, outcome), outcome, &attempt);
        let copying = cluster.copying().filter(|_| matches!(outcome, Outcome::Waiting(_)));
        drain.set_progress(status::progress(outcome, copying.as_ref()));
        log.report(copying.as_ref());
        if let Some(action) = action {
            attempt.act(core, &absent, action).await;
        }
        if state.phase != Phase::Serving {
            tokio::time::sleep(PERIOD).await;
            continue;
        }
        tokio::select! {
            () = drain.requested() => {}
            Ok(()) = watch.changed() => {}
            () = core.host.pause(IDLE_PERIOD) => {}
        }
    }
}

fn log_change(previous: Outcome, outcome: Outcome, attempt: &Attempt) {
    if previous == outcome {
        return;
    }
    if previous == Outcome::Serving {
        tracing::info!("the drain has begun");
    }
    match outcome {
        Outcome::Serving => {
            tracing::info!("the drain is cancelled, because the instance keeps running")
        }
        Outcome::Drained => {
            tracing::info!(ms = attempt.began.elapsed().as_millis(), "the drain has ended")
        }
        Outcome::Waiting(_) | Outcome::Failed => tracing::debug!(?outcome, "a step of the drain"),
    }
}
