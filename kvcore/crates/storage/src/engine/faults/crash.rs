//! Copies a directory that is in use, as a crash would leave it.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

/// How long the files may keep changing.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Replaces `image` with a copy of `dir`. Retries if a background thread changes the files meanwhile: RocksDB deletes
/// obsolete ones even after `wait_for_compact` has returned.
pub fn copy(dir: &Path, image: &Path) {
    let deadline = Instant::now() + TIMEOUT;
    while let Err(error) = try_copy(dir, image) {
        assert!(Instant::now() < deadline, "cannot copy {}: {error}", dir.display());
    }
}

fn try_copy(dir: &Path, image: &Path) -> io::Result<()> {
    if image.exists() {
        fs::remove_dir_all(image)?;
    }
    fs::create_dir(image)?;
    let before = list(dir)?;
    for (path, bytes) in &before {
        let target = image.join(path.strip_prefix(dir).unwrap());
        match bytes {
            None => fs::create_dir(target)?,
            Some(_) => drop(fs::copy(path, target)?),
        }
    }
    if list(dir)? == before { Ok(()) } else { Err(io::Error::other("the files have changed")) }
}

/// Everything under a directory, parents first, with the size of each file.
fn list(dir: &Path) -> io::Result<Vec<(PathBuf, Option<u64>)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let metadata = path.metadata()?;
        if metadata.is_dir() {
            found.extend(list(&path)?);
        }
        found.push((path, metadata.is_file().then_some(metadata.len())));
    }
    found.sort();
    Ok(found)
}
