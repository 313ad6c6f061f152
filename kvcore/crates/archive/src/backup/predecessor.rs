//! The backups that an earlier cluster has left in the backup directory of a new one. All I/O blocks.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kvcore_types::Result;

use super::{Reader, rotation};

/// The latest backup with keys.
///
/// # Errors
/// If the directory or a backup cannot be read, since that may hide one.
pub fn find(dir: &Path) -> Result<Option<PathBuf>> {
    match dir.metadata() {
        Ok(found) if found.is_dir() => {}
        Err(error) if ![ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => {
            return Err(error.into());
        }
        _ => return Ok(None),
    }
    for path in rotation::all(dir)? {
        if has_keys(&path).map_err(|error| error.with("backup", path.display()))? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

fn has_keys(path: &Path) -> Result<bool> {
    if !path.metadata()?.is_file() {
        return Ok(false);
    }
    let open = || Reader::open(path.to_owned().into());
    // A damaged file also has no key after its header.
    Ok(open()?.has_keys() || open()?.read_all(&mut |_, _| Ok(()))?.0.keys > 0)
}
