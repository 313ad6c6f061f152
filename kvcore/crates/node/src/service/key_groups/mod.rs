//! Key groups on a node. ADR 0027 describes the protocol.
//!
//! - `request` checks a user's rule, and waits for its declaration.
//! - `driver` drives a declaration through its stages, on the metadata leader.
//! - `leaf` sends steps to leaves and serves them there.
//! - `retries` finds the result of a command that was first applied before its key had a rule.

pub(crate) mod driver;
pub(super) mod leaf;
pub(super) mod request;
pub(super) mod retries;
