//! Raft RPCs between the replicas of a group.

pub(super) mod cancel_safe;
pub(super) mod deferred;
pub(super) mod inbox;
pub(super) mod network;
pub(super) mod piggyback;
pub(super) mod progress;
pub(super) mod quiescence;
pub(super) mod responses;
