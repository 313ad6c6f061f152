//! Partition splits. ADR 0024 describes the protocol.
//!
//! Splits form binary trees: the initial partitions are the *roots*, and those that serve requests are the *leaves*.
//!
//! - `apply` seals the partition, deterministically. Nothing changes its state afterwards.
//! - `copy` builds the children's state on this node, as a function of the sealed state. It starts before the seal, so that
//!   little is left to do after it.
//! - `tracker` records the keys that change during the copy.
//! - `seal` proposes the seal or the cancellation, at the leader.

pub(super) mod apply;
mod copy;
mod seal;
mod tracker;

pub use copy::Copied;
pub(super) use tracker::Tracker;
