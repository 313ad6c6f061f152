//! Background tasks for the replicas on this node.

pub(super) mod log_compaction;
pub(super) mod quiescence;
pub(super) mod reconciler;
