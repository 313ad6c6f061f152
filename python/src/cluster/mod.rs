//! Runs a node (`node`), opens or connects to a store (`opening`), and backs one up or restores it (`backup`).

pub mod backup;
pub mod node;
pub mod opening;
