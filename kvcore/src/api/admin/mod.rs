//! The administrative operations.
//!
//! - `cluster`: status, membership, rebalancing and upgrades.
//! - `scaling`: splits and the replication factor.
//! - `access`: users, roles and tokens.
//! - `backup`: backup, restore and salvage.

mod access;
pub(super) mod backup;
mod cluster;
mod scaling;
