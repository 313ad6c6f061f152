//! Raft RPCs between the replicas of a group. Appends are pipelined and stay in order.
//!
//! - `network` sends RPCs and `inbox` receives them.
//! - `responses` reports append results to openraft; `progress` tracks replication progress.
//! - `deferred` and `piggyback` reduce the number of appends. `latency` finds slow followers.
//! - `confirmer` batches leadership confirmations by peer.
//! - `heartbeat` repeats an unanswered heartbeat, and `quiescence` stops heartbeats in idle groups.
//!
//! May import `storage` and `snapshot`, but not `group`.

pub(super) mod confirmer;
pub(super) mod deferred;
mod heartbeat;
pub(super) mod inbox;
mod latency;
pub(super) mod network;
pub(super) mod piggyback;
pub(super) mod progress;
pub(super) mod quiescence;
pub(super) mod responses;
