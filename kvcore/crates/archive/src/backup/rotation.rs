//! The names of scheduled backups, and the deletion of old ones. All calls block.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use kvcore_types::{ClusterId, Error, Result};

/// The end of the year 9999, the last that can be formatted.
const LATEST_MS: u64 = 253_402_300_799_000;

/// Creates the directory if it is missing, and returns the path `distkv-TIME-CLUSTER-NUMBER.backup`.
pub fn prepare(dir: &Path, cluster: ClusterId, number: u64, time_ms: u64) -> Result<PathBuf> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| {
        Error::invalid_argument("backup_dir is not a directory, and cannot be created")
            .because(error)
    })?;
    // Partial files left by killed members could otherwise fill the disk.
    for (_, path) in list(dir, cluster, ".backup.part")?.into_iter().filter(|file| file.0 < number)
    {
        fs::remove_file(path)?;
    }
    let time = UNIX_EPOCH + Duration::from_millis(time_ms.min(LATEST_MS));
    let time = humantime::format_rfc3339_seconds(time).to_string().replace(['-', ':'], "");
    Ok(dir.join(format!("distkv-{time}-{cluster}-{number:06}.backup")))
}

/// Deletes all but the latest `keep` backups up to `number`. Those of other clusters stay: an empty cluster that has
/// replaced a lost one must not delete what could restore it.
pub fn prune(dir: &Path, cluster: ClusterId, number: u64, keep: u32) -> Result<()> {
    let earlier = list(dir, cluster, ".backup")?.into_iter().filter(|file| file.0 <= number);
    Ok(earlier.rev().skip(keep as usize).try_for_each(|(_, path)| fs::remove_file(path))?)
}

/// The scheduled backups of all clusters, the latest first by the time in their names.
pub(super) fn all(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("distkv-") && name.ends_with(".backup"))
        {
            found.push(dir.join(name));
        }
    }
    found.sort_by(|one, other| other.cmp(one));
    Ok(found)
}

/// The cluster's files by number, which does not depend on any clock.
fn list(dir: &Path, cluster: ClusterId, suffix: &str) -> Result<Vec<(u64, PathBuf)>> {
    let infix = format!("Z-{cluster}-");
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let stem =
            name.to_str().and_then(|name| name.strip_prefix("distkv-")?.strip_suffix(suffix));
        let number = stem.and_then(|stem| stem.split_once(&infix)?.1.parse().ok());
        found.extend(number.map(|number| (number, dir.join(name))));
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_clusters_oldest_backups_are_deleted_regardless_of_clock() {
        let dir = tempfile::tempdir().unwrap();
        let files = [(1, 1, u64::MAX), (1, 2, 9000), (1, 3, 0), (2, 1, 0)];
        let files = files.map(|(cluster, number, ms)| {
            prepare(dir.path(), ClusterId(cluster), number, ms).unwrap()
        });
        let others =
            ["backup.gz", "backup.part"].map(|extension| files[0].with_extension(extension));
        files.iter().chain(&others).for_each(|path| fs::write(path, "").unwrap());
        prepare(dir.path(), ClusterId(1), 3, 0).unwrap();
        prune(dir.path(), ClusterId(1), 3, 2).unwrap();
        assert_eq!(files.map(|path| path.exists()), [false, true, true, true]);
        assert_eq!(others.map(|path| path.exists()), [true, false]);
    }
}
