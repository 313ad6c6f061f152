//! Small operating system helpers that several layers share. The only part of `types` that does I/O.
//!
//! - `files` creates private files, replaces files atomically, and detects a directory that was moved.
//! - `resources` reads the limits on memory and file descriptors.
//!
//! All calls may block, and none changes a setting of the host process.

mod files;
mod resources;

pub(crate) use files::{PinnedPath, create_private_dir, private_file, replace_file};
pub(crate) use resources::{cgroup_memory, descriptor_limit, reserved_descriptors};
