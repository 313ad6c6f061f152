//! Disaster recovery on data directories that no node is using. Everything here blocks.
//!
//! - `restore` creates the data directory of a new cluster's first node from a backup.
//! - `survivor` reads the replicas of a stopped node, and replays their logs in memory. `readable` skips corrupt keys.
//! - `salvage` picks the best replicas of several nodes, reports possible losses and writes a backup.
//! - `leaves` determines the partition layout.
//! - `cluster` reads the cluster metadata alone.

pub(super) mod cluster;
#[cfg(feature = "rocksdb")]
mod leaves;
#[cfg(feature = "rocksdb")]
mod readable;
pub(super) mod restore;
#[cfg(feature = "rocksdb")]
pub(super) mod salvage;
#[cfg(feature = "rocksdb")]
mod survivor;
