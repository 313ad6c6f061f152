//! The backup file, which `docs/internals/format.md` specifies.
//!
//! A backup holds keys, not replicas, so it does not depend on the layout of the engine or the log, and can be restored into a
//! cluster of another size. It is written and read in one pass, so it can go through a pipe and need not fit in memory.
//!
//! After a magic string and a version, the file is a sequence of frames: a header, blocks of compressed records, and a trailer with
//! the totals. The header has what a cluster needs besides its keys, such as its settings, users and highest revision. A record
//! has a key, its value, its revision and its remaining TTL. The archive stores the same blocks. All I/O here blocks.
//!
//! # Invariants
//!
//! - The checksum of a frame covers all frames up to it, so a missing, repeated or reordered frame is detected too.
//! - A backup is complete only with its trailer. The reader returns each block once its checksum matches, but can report a
//!   truncated backup only at the end. A caller that cannot undo its changes must read the backup twice.
//! - A file gets its name only when it is complete and synced. It replaces neither a readable backup of another cluster, nor a
//!   file with other contents.
//! - No key has a higher revision than the header, and the counters of a restored cluster start no lower (`header.rs`).
//!
//! # A backup and its restore
//!
//! 1. `Writer::open` creates and locks `PATH.part` (`destination.rs`), and `Writer::begin` writes the header (`writer.rs`).
//! 2. The nodes encode and compress the keys of their partitions (`block.rs`). The writer frames each block as it is.
//! 3. `Writer::finish` writes the trailer, syncs the file and renames it.
//! 4. `Reader::open` checks the version and the header (`reader.rs`). `Reader::read_all` passes the records of each block to its
//!    caller, and then compares their totals with the trailer.
//! 5. The restore subtracts the age of the backup from the TTLs, and leaves out the keys that have expired (`Record::aged`).
//!
//! The node fills in the header (`node/service/backup/cut.rs`, and `node/offline/salvage.rs` for a salvage). A new field needs
//! `#[serde(default)]`, and a new version (`Header::format`) if older readers must not ignore it.
//!
//! # Other modules
//!
//! - `settings` holds the quotas and tuning in the header, and `options` the options of backups and restores.
//! - `rotation` names and deletes scheduled backups, and `predecessor` finds those of an earlier cluster.

mod block;
mod destination;
mod header;
mod options;
pub mod predecessor;
mod reader;
pub mod rotation;
mod settings;
mod writer;

pub use block::decompress;
pub use block::{BLOCK_BYTES, Block, Record};
pub use destination::Destination;
pub use header::revision_at;
pub use header::{BackupInfo, BackupOrigin, Header, Totals};
pub use options::{BackupOptions, OnProgress, Progress, RestoreOptions};
pub use reader::{Reader, Source, open_file};
pub use settings::{PrefixQuota, RuntimeSettings};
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
