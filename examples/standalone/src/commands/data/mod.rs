//! The commands that read, write, watch and lock keys.

pub mod commit;
pub mod dump;
pub mod kv;
pub mod load;
pub mod lock;
pub mod prefix;
pub mod scan;
pub mod ttl;
pub mod watch;
