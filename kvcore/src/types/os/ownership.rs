//! Changes the owner of files that root creates to that of their directory, so that a command run with `sudo` does
//! not lock a service out of its files.
//!
//! That owner can replace any entry at any time. So changes go through descriptors, never follow a symbolic or hard link,
//! and skip files that were created before this process's first.
//! Errors are ignored, as on a file system without owners: the process can use its own files either way.

use std::ffi::OsStr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};

use rustix::fs::{
    AtFlags, Dir, FileType, Gid, Mode, OFlags, Stat, Uid, fchown, fstat, open, openat, statat,
};
use rustix::io::Result;
use rustix::time::{ClockId, clock_gettime};

use super::platform::creation_time;

/// More levels than a data directory has.
const DEPTH: usize = 4;
const READ: OFlags = OFlags::RDONLY.union(OFlags::CLOEXEC).union(OFlags::NONBLOCK);

/// The earliest time that a file of this process can have, in seconds. Call it before creating one.
pub(super) fn earliest_creation() -> i64 {
    static EARLIEST: AtomicI64 = AtomicI64::new(i64::MAX);
    // File systems use a coarser clock, and the wall clock can step back.
    let now = clock_gettime(ClockId::Realtime).tv_sec - 1;
    EARLIEST.fetch_min(now, Ordering::Relaxed).min(now)
}

/// Applies to a file or directory, and to everything below it. Does nothing unless this process is root.
pub(crate) fn inherit_owner(path: &Path) {
    copy_owner(OsStr::new("."), path);
}

/// Like [`inherit_owner`], with the owner of the sibling entry `from`.
pub(super) fn copy_owner(from: &OsStr, path: &Path) {
    if rustix::process::geteuid().is_root()
        && let (Some(parent), Some(name)) = (path.parent(), path.file_name())
    {
        let parent = open(Path::new(".").join(parent), READ | OFlags::DIRECTORY, Mode::empty());
        parent.and_then(|parent| copy(&parent, from, name, DEPTH)).unwrap_or(());
    }
}

fn copy(parent: &OwnedFd, from: &OsStr, name: &OsStr, depth: usize) -> Result<()> {
    let owner = statat(parent, from, AtFlags::SYMLINK_NOFOLLOW)?;
    let kind = |it: &Stat| FileType::from_raw_mode(it.st_mode);
    let changes = |it: &Stat| {
        let has_one_name = kind(it).is_dir() || kind(it).is_file() && it.st_nlink == 1;
        it.st_uid == 0 && owner.st_uid != 0 && has_one_name
    };
    let listed = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
    if !changes(&listed) && !kind(&listed).is_dir() {
        return Ok(());
    }
    let entry = openat(parent, name, READ | OFlags::NOFOLLOW, Mode::empty())?;
    let opened = fstat(&entry)?;
    let created = creation_time(&entry).map_or(opened.st_mtime.into(), i128::from);
    if changes(&opened) && created >= earliest_creation().into() {
        fchown(&entry, Some(Uid::from_raw(owner.st_uid)), Some(Gid::from_raw(owner.st_gid)))?;
    }
    if kind(&opened).is_dir() && depth > 0 {
        for child in Dir::read_from(entry.as_fd())?.map_while(Result::ok) {
            let name = child.file_name().to_bytes();
            if !matches!(name, b"." | b".." | b"lost+found") {
                copy(&entry, OsStr::new("."), OsStr::from_bytes(name), depth - 1).unwrap_or(());
            }
        }
    }
    Ok(())
}
