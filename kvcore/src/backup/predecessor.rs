//! The backups that an earlier cluster has left in the backup directory of a new, empty one. All I/O blocks.
//!
//! The founder of the new cluster leaves a marker file there, so that all later members can warn of them.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Header, Reader, rotation};
use crate::types::os::replace_file;
use crate::types::{ClusterId, Result, Revision};

/// Earlier releases took such a URL for a relative path, so it is not refused.
pub(crate) const URL_WARNING: &str = "backup_dir looks like a URL, such as s3://BUCKET, but is used as a directory on the instance's own disk; for a bucket, set archive instead";

/// The latest backup with keys, and its header. Files that cannot be read are skipped.
pub(crate) fn find(dir: &Path) -> Option<(PathBuf, Header)> {
    rotation::all(dir).ok()?.into_iter().filter(|path| path.is_file()).find_map(|path| {
        let reader = Reader::open(path.clone().into()).ok()?;
        let header = reader.header().clone();
        reader.has_keys().then_some((path, header))
    })
}

fn marker(dir: &Path, cluster: ClusterId) -> PathBuf {
    dir.join(format!("distkv-{cluster}.unrestored"))
}

/// What to tell the operator of a cluster that has started without the data of the backup `name`.
pub(crate) fn warning(dir: &Path, name: &str, cluster: ClusterId) -> String {
    format!(
        "the cluster has started empty, but backup_dir has the data of an earlier one; restore it with `distkv restore {} --online`, \
         or after a write with `--prefix ''` in place of `--online`; to end this warning otherwise, delete {}",
        dir.join(name).display(),
        marker(dir, cluster).display()
    )
}

/// Records that a cluster has started without the data of `backup`, with its revisions at `floor`.
pub(crate) fn mark(dir: &Path, cluster: ClusterId, backup: &Path, floor: Revision) -> Result<()> {
    let name = backup.file_name().unwrap_or_default().to_string_lossy();
    Ok(replace_file(&marker(dir, cluster), format!("{floor} {name}\n").as_bytes())?)
}

/// The name of that backup and the floor, as long as the backup and the marker exist.
pub(crate) fn marked(dir: &Path, cluster: ClusterId) -> Option<(String, Revision)> {
    let marker = marker(dir, cluster);
    let small = marker.metadata().is_ok_and(|it| it.is_file() && it.len() < 256);
    let text = small.then(|| fs::read_to_string(marker).ok())??;
    let (floor, name) = text.trim_end().split_once(' ')?;
    let plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-.".contains(it));
    (plain && dir.join(name).is_file()).then_some((name.into(), floor.parse().ok()?))
}

/// Deletes the marker, if there is one.
pub(crate) fn unmark(dir: &Path, cluster: ClusterId) {
    drop(fs::remove_file(marker(dir, cluster)));
}
