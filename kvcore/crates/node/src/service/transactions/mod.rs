//! Two-phase commit between partitions. ADR 0020 describes the protocol.
//!
//! - `requests` admits and dispatches requests.
//! - `coordinator` runs a commit at the leader of its home partition.
//! - `participant` sends and serves the requests between partitions.
//! - `resolver` completes decided transactions, and those whose coordinator has failed.

mod coordinator;
mod participant;
pub(super) mod requests;
pub(crate) mod resolver;

/// Traces a protocol step. Crash tests kill the process at these events.
fn trace_step(step: &'static str) {
    tracing::trace!(target: "transactions", step);
}
