//! distkv: a strongly consistent, distributed key-value store inside the process that uses it.

pub mod api;
#[doc(hidden)]
pub mod archive;
#[doc(hidden)]
pub mod backup;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod engine;
#[doc(hidden)]
pub mod metadata;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod partition;
#[doc(hidden)]
pub mod placement;
#[doc(hidden)]
pub mod raft;
mod renamed;
#[doc(hidden)]
pub mod rpc;
mod tasks;
#[doc(hidden)]
pub mod types;
#[doc(hidden)]
pub mod wal;
