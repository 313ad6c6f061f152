//! Errors that several commands return.

use std::path::Path;

use kvcore::api::{Error, Kind};

/// An `InvalidArgument` error that names a file.
pub fn bad_file(path: &Path, problem: impl Into<String>) -> Error {
    Error::new(Kind::InvalidArgument, problem).with("file", path.display())
}
