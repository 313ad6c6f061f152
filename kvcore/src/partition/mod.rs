//! Floor 4: one partition's keys.
//!
//! A [`Replica`] is this node's copy of one partition. Commands that wait at the same moment become
//! one log entry; the group gets it to a majority; and `apply` turns it, on every replica alike, into
//! one engine batch: the values, the revision counter and the answers that make a retry harmless
//! (`sessions`). Reads ask the group for proof that this replica still leads, one proof for all that
//! wait (`read`), or trust its `lease`, and then go straight to the engine; those of more than one key
//! look at one `moment` of it.
//!
//! What is stored: under each key its value behind the 8 bytes of its revision; beside the data, the
//! partition's counter and log time, and one record for each answer that may still be asked for.

mod apply;
#[doc(hidden)]
pub mod fuzzing;
mod lease;
mod log_time;
mod prefetch;
mod propose;
mod read_index;
mod readers;
mod replica;
mod sessions;
mod verify;
mod view;

pub use readers::{ReadPools, Readers};
pub use replica::{Replica, ReplicaOptions};
pub use verify::{Tally, audit, audit_entry};
pub use view::{Moment, Pair, Span, Value};
