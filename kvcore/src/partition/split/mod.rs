//! A partition's share of a split. ADR 0024 describes the protocol.
//!
//! - `apply` seals the partition, deterministically. Nothing changes its state afterwards.
//! - `copy` builds the children's state on this node, as a function of the sealed state. It starts before the seal, so that
//!   little is left to do after it.
//! - `tracker` tells the copy which keys have changed meanwhile.
//! - `seal` proposes the seal or the cancellation, at the leader.

pub(super) mod apply;
mod copy;
mod seal;
mod tracker;

pub use copy::{Copied, Copier};
pub(super) use tracker::Tracker;
