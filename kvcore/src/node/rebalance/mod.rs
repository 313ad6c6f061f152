//! Moves of replicas between nodes, and the choice of splits.
//!
//! - `plan` computes the target placement and the steps to it.
//! - `scheduler` starts moves on the metadata leader, within the limits of `capacity`.
//! - `executor` runs each move on its partition's leader.
//! - `leadership` transfers leadership; `leader_location` keeps leaders near their quorum or in their zone.
//! - `skew` adds the exchanges that uneven bytes and request rates call for.
//! - `split_policy` chooses the splits that the scheduler starts; `saturation` requests those for CPU load.
//! - `catch_up` abandons moves whose target does not catch up.
//! - `dead_members` marks and removes members; `spares` chooses the ephemeral members that store data.
//! - `metadata_voters` chooses the voters of the metadata group.

pub(super) mod capacity;
pub(super) mod catch_up;
mod dead_members;
pub(super) mod executor;
mod leader_location;
pub(super) mod leadership;
pub(super) mod metadata_voters;
pub(super) mod plan;
mod saturation;
pub(super) mod scheduler;
pub(super) mod skew;
pub(super) mod spares;
pub(super) mod split_policy;
