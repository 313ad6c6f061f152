//! One module per command.

pub mod commit;
pub mod completion;
pub mod dump;
pub mod health;
pub mod kv;
pub mod leave;
pub mod load;
pub mod lock;
pub mod man;
#[cfg(feature = "rocksdb")]
pub mod offline;
pub mod plan;
pub mod prefix;
pub mod remove;
pub mod ring;
pub mod scan;
pub mod security;
pub mod serve;
pub mod status;
pub mod transfer;
pub mod ttl;
pub mod tune;
pub mod upgrade;
pub mod watch;
