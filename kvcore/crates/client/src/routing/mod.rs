//! Finds the node for a request.
//!
//! - `mode` chooses between the network and an in-process node, which does its own routing.
//! - `router` caches partition leaders and node addresses.
//! - `layout` caches the known splits.

pub(super) mod layout;
pub(super) mod mode;
pub(super) mod router;
