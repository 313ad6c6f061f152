//! The file through which several processes share one data directory.
//!
//! The process that holds the file's lock runs the node, and writes the node's address into the file. The kernel releases
//! the lock when that process ends. The directory's own lock still guards the data, so this file only has to find the
//! host: it is not synced, and a record that does not parse counts as none.

use std::fs::TryLockError;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::directory::{create, unusable};
use super::identity::Identity;
use crate::types::os::{LockFile, PinnedPath, private_file};
use crate::types::{ClusterId, Error, Kind, NodeId, Result};

const NAME: &str = "distkv-shared";
const MAGIC: &str = "distkv-shared 1";
/// Records are padded to this size and overwritten in place, which works on a full disk.
const RECORD: usize = 512;

/// The node that serves a shared directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SharedHost {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) address: String,
}

/// One participant's handle on the file. All calls block.
pub(crate) struct SharedFile {
    dir: PathBuf,
    file: LockFile,
    pinned: PinnedPath,
    /// Starts each record. It names the inode, so that a copy of the directory does not lead to the original's node.
    header: String,
}

impl SharedFile {
    /// Whether the directory has been opened as a shared store.
    pub fn exists(dir: &Path) -> bool {
        dir.join(NAME).exists()
    }

    /// Opens the file, and creates it and the directory if they are missing.
    ///
    /// # Errors
    /// `InvalidArgument` if the directory is unusable or a foreign file has the name; `StorageFull`.
    pub(crate) fn open(dir: &Path) -> Result<SharedFile> {
        let dir = create(dir)?;
        let (path, unusable) = (dir.join(NAME), |error| unusable(error, &dir));
        let file = open_own(&dir, NAME)?;
        let found = file.metadata().map_err(unusable)?;
        let header = format!("{MAGIC} {} {}", found.dev(), found.ino());
        let pinned = PinnedPath::open(&path).map_err(unusable)?;
        Ok(SharedFile { dir, file, pinned, header })
    }

    /// The resolved path of the directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether the directory's node has joined a cluster.
    pub(crate) fn has_joined(&self) -> bool {
        matches!(Identity::load(&self.dir), Ok(Some(Identity { place: Some(_), .. })))
    }

    /// Takes the lock if it is free, and erases the previous host.
    ///
    /// # Errors
    /// `Corruption` if the directory was removed or replaced; as [`open`](SharedFile::open). Call
    /// [`release`](SharedFile::release) then.
    pub(crate) fn try_acquire(&self) -> Result<bool> {
        match self.file.try_lock() {
            Ok(()) => self.pinned.check().and_then(|()| self.write("")).map(|()| true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(unusable(error, &self.dir)),
        }
    }

    /// Lets another participant host the node.
    pub(crate) fn release(&self) {
        drop(self.file.unlock());
    }

    /// Tells the other participants where the node is.
    ///
    /// # Errors
    /// As [`open`](SharedFile::open).
    pub(crate) fn publish(&self, host: &SharedHost) -> Result<()> {
        self.write(&format!(" {:x} {:x} {} ", host.cluster.0, host.node.0, host.address))
    }

    /// The host that was published last. It may have ended since.
    pub(crate) fn host(&self) -> Option<SharedHost> {
        let mut record = [0; RECORD];
        self.file.read_exact_at(&mut record, 0).ok()?;
        parse(std::str::from_utf8(&record).ok()?.strip_prefix(&self.header)?)
    }

    fn write(&self, host: &str) -> Result<()> {
        let record = format!("{:1$}\n", [&self.header, host].concat(), RECORD - 1);
        self.file.write_all_at(record.as_bytes(), 0).map_err(|error| unusable(error, &self.dir))
    }
}

/// Opens or creates a file whose contents begin with its name.
pub(super) fn open_own(dir: &Path, name: &str) -> Result<LockFile> {
    let (path, unusable) = (dir.join(name), |error| unusable(error, dir));
    let file = LockFile::new(private_file().read(true).open(&path).map_err(unusable)?);
    let mut start = vec![0; name.len()];
    file.read_at(&mut start, 0).map_err(unusable)?;
    // A power failure may leave zeroes.
    if start != name.as_bytes() && start.iter().any(|byte| *byte != 0) {
        let cause = "the data directory holds a file that distkv did not create, under a name that it needs; move the file";
        return Err(Error::new(Kind::InvalidArgument, cause).with("file", path.display()));
    }
    Ok(file)
}

fn parse(host: &str) -> Option<SharedHost> {
    let mut fields = host.strip_prefix(' ')?.split_whitespace();
    Some(SharedHost {
        cluster: ClusterId(u128::from_str_radix(fields.next()?, 16).ok()?),
        node: NodeId(u64::from_str_radix(fields.next()?, 16).ok()?),
        address: fields.next()?.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn host() -> SharedHost {
        SharedHost { cluster: ClusterId(u128::MAX), node: NodeId(7), address: "[::1]:7400".into() }
    }

    #[test]
    fn one_participant_hosts_and_the_others_find_it() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = [(); 2].map(|()| SharedFile::open(&dir.path().join("new")).unwrap());
        assert!(first.try_acquire().unwrap() && !second.try_acquire().unwrap());
        assert_eq!(second.host(), None);
        first.publish(&host()).unwrap();
        assert_eq!(second.host(), Some(host()));
        drop(first);
        assert!(second.try_acquire().unwrap());
        assert_eq!(second.host(), None);
    }

    #[test]
    fn a_copy_does_not_lead_to_the_original_and_a_removed_directory_is_not_hosted() {
        let [original, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let file = SharedFile::open(original.path()).unwrap();
        file.publish(&host()).unwrap();
        std::fs::copy(original.path().join(NAME), copy.path().join(NAME)).unwrap();
        assert_eq!(SharedFile::open(copy.path()).unwrap().host(), None);
        drop(original);
        assert_eq!(file.try_acquire().unwrap_err().kind(), Kind::Corruption);
    }

    #[test]
    fn a_foreign_file_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(NAME), "mine").unwrap();
        assert_eq!(SharedFile::open(dir.path()).err().unwrap().kind(), Kind::InvalidArgument);
        assert_eq!(std::fs::read(dir.path().join(NAME)).unwrap(), b"mine");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_host_needs_three_fields(text in "( [0-9a-f\\PC]{0,34}){0,4}") {
            prop_assert!(parse(&text).is_none() || text.split_whitespace().count() >= 3);
        }
    }
}
