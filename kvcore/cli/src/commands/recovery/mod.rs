//! The commands for backups and archives, and for the data directories of stopped nodes.

pub mod archive;
pub mod backup;
#[cfg(feature = "rocksdb")]
pub mod offline;
pub mod recover;
#[cfg(feature = "rocksdb")]
pub mod salvage;
