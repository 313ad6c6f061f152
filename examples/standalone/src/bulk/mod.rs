//! Line formats, and reading and writing the files of `dump` and `load`.

pub mod atomic_file;
pub mod batches;
pub mod checkpoint;
pub mod codec;
pub mod events;
pub mod partial_dump;
pub mod sink;
pub mod source;
pub mod ttls;
