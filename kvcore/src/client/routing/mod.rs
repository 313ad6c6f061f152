//! Finds the node for a request.
//!
//! - `way` chooses between the network and an in-process node, which routes by itself.
//! - `router` knows the partitions' leaders and the nodes' addresses.
//! - `layout` holds the splits that are known.

pub(super) mod layout;
pub(super) mod router;
pub(super) mod way;
