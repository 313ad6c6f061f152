//! Moves of replicas between nodes.

pub(super) mod capacity;
pub(super) mod catch_up;
pub(super) mod executor;
pub(super) mod metadata_voters;
pub(super) mod plan;
pub(super) mod scheduler;
