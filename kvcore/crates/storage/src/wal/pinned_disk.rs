//! The real file system, restricted to the directory that the log was opened in. If another directory takes its
//! place, the log fails instead of recycling that directory's segments.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kvcore_runtime::os::PinnedPath;

use super::disk::{Disk, DiskFile, RealDisk};

#[derive(Debug)]
pub(super) struct PinnedDisk(PinnedPath);

impl PinnedDisk {
    /// Creates the directory if it is missing.
    pub(super) fn new(dir: &Path) -> io::Result<PinnedDisk> {
        RealDisk.create_dir(dir)?;
        PinnedPath::open(dir).map(PinnedDisk)
    }

    fn checked(&self) -> io::Result<RealDisk> {
        self.0.check().map(|()| RealDisk).map_err(io::Error::other)
    }
}

impl Disk for PinnedDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.checked()?.create_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.checked()?.list(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.checked()?.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.checked()?.open(path)
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.checked()?.open_to_read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.checked()?.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.checked()?.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.checked()?.sync_dir(dir)
    }
}
