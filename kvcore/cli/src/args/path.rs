//! Path arguments, in which a leading `~` means the home directory.

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser};
use kvcore::api::{check_directory, resolve_path};

/// Resolves a path that begins with `~`. Other paths stay as given, since commands print them and `-` is a stream.
pub fn expand(path: PathBuf) -> PathBuf {
    if path.starts_with("~") { resolve_path(&path) } else { path }
}

/// The parser of a path argument.
pub fn parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(expand)
}

/// The parser of a directory that the command creates.
pub fn directory() -> impl TypedValueParser<Value = PathBuf> {
    parser().try_map(|path: PathBuf| check_directory("the directory", &path).map(|()| path))
}
