//! Layer 1: the backup file, which `docs/format.md` specifies.
//!
//! - `header` describes a backup, and `block` encodes its keys.
//! - `writer` and `reader` frame and checksum them. `destination` replaces a file atomically.
//! - `rotation` names and deletes scheduled backups; `predecessor` finds those of an earlier cluster.
//! - `options` holds the options of backups and restores.
//!
//! A backup holds keys, not replicas, so it does not depend on the layout of the engine or the log. All I/O here blocks.

mod block;
mod destination;
mod header;
mod options;
pub(crate) mod predecessor;
mod reader;
pub(crate) mod rotation;
mod writer;

pub(crate) use block::decompress;
pub use block::{BLOCK_BYTES, Block, Record};
pub use destination::Destination;
pub use header::{BackupInfo, BackupOrigin, Header, Totals};
pub use options::{BackupOptions, OnProgress, Progress, RestoreOptions};
pub use reader::{Reader, Source, open_file};
pub use writer::Writer;

/// The start of every backup. Its version follows, as two little-endian bytes.
const MAGIC: &[u8; 14] = b"distkv-backup\n";
/// The highest version. Only a backup with key groups has version 2.
const VERSION: u16 = 2;

/// The kinds of frames.
const HEADER: u8 = 1;
const BLOCK: u8 = 2;
const TRAILER: u8 = 3;

/// The largest payload of a frame, and the largest block after decompression.
const FRAME_BYTES: usize = 16 * 1024 * 1024;

#[cfg(test)]
#[path = "mod_test.rs"]
mod tests;
