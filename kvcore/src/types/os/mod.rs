//! Small operating system helpers that several layers share. The only part of `types` that does I/O.

mod files;

pub(crate) use files::{PinnedPath, create_private_dir, private_file, replace_file};
