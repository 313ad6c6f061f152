//! The commands that read, write, watch, lock and group keys, and those for queues.

pub mod colocate;
pub mod commit;
pub mod dump;
pub mod kv;
pub mod load;
pub mod lock;
pub mod prefix;
pub mod queue;
pub mod queue_put;
pub mod queue_run;
pub mod queue_work;
pub mod scan;
mod supervisor;
pub mod ttl;
pub mod watch;
