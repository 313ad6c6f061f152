//! The administrative operations.
//!
//! - `cluster`: status, membership, rebalancing and upgrades.
//! - `scaling`: splits and the replication factor.
//! - `key_groups`: rules that keep related keys together.
//! - `access`: users, roles and tokens.
//! - `secrets`: whether a step of replacing the secret has reached all members.
//! - `operator`: finding and stopping the cause of an incident.
//! - `backup`: backup, restore and salvage.

mod access;
pub(super) mod backup;
mod cluster;
mod key_groups;
mod operator;
mod scaling;
mod secrets;
