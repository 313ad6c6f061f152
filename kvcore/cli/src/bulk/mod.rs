//! The parts of the commands that process many keys.
//!
//! `crate::codec` and `events` define the line formats, and `sink` writes them. `dump` also uses `ttls`, `atomic_file` and
//! `partial_dump`. `load` sends `batches` and records its progress in a `checkpoint`, or prints a `preview`; its input is
//! parsed by `crate::import`.

pub mod atomic_file;
pub mod batches;
pub mod checkpoint;
pub mod events;
pub mod partial_dump;
pub mod preview;
pub mod saved;
pub mod sink;
pub mod ttls;
