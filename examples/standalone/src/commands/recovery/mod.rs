//! The commands for backups, and for the data directories of stopped nodes.

pub mod backup;
#[cfg(feature = "rocksdb")]
pub mod offline;
#[cfg(feature = "rocksdb")]
pub mod salvage;
