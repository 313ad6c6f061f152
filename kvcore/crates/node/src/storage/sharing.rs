//! The file through which several processes share one data directory.
//!
//! The process that holds the file's lock runs the node, and writes the node's address into the file. The kernel releases
//! the lock when that process ends. The directory's own lock still guards the data, so this file only has to find the
//! host: it is not synced, and a record that does not parse counts as none.

use std::fs::{File, TryLockError};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvcore_rpc::{HostKey, HostKeys};
use kvcore_runtime::os::{LockFile, PinnedPath, private_file};
use kvcore_types::{ClusterId, Error, NodeId, Result};

use super::directory::{create, unusable};
use super::identity::Identity;

const NAME: &str = "distkv-shared";
const MAGIC: &str = "distkv-shared 1";
/// The optional last words of a record. Earlier releases ignore them, also in the place of a key.
const YIELDS: &str = "yields";
const SETTINGS: &str = "settings=";
/// Records are padded to this size and overwritten in place, which works on a full disk.
const RECORD: usize = 512;

/// The node that serves a shared directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedHost {
    /// The cluster of its node.
    pub cluster: ClusterId,
    /// The id of its node.
    pub node: NodeId,
    /// Where the other processes connect to it.
    pub address: String,
    /// Whether its process has no network settings, and so yields to one that has.
    pub yields: bool,
    /// A digest of its settings, without spaces. It is empty if the host has published none.
    pub settings: String,
}

/// One participant's handle on the file. All calls block.
pub struct SharedFile {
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
    pub fn open(dir: &Path) -> Result<SharedFile> {
        let dir = create(dir)?;
        let path = dir.join(NAME);
        let unusable = |error| unusable(error, &dir);
        let file = open_own(&dir, NAME)?;
        let header = header(&file).map_err(unusable)?;
        let pinned = PinnedPath::open(&path).map_err(unusable)?;
        Ok(SharedFile { dir, file, pinned, header })
    }

    /// The resolved path of the directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether the directory's node has joined a cluster.
    pub fn has_joined(&self) -> bool {
        SharedFile::cluster_of(&self.dir).is_some()
    }

    /// The cluster that the node of a directory has joined. Blocks.
    pub fn cluster_of(dir: &Path) -> Option<ClusterId> {
        Some(Identity::load(dir).ok()??.membership?.cluster)
    }

    /// Takes the lock if it is free, and erases the previous host.
    ///
    /// # Errors
    /// `Corruption` if the directory was removed or replaced; as [`open`](SharedFile::open). Call
    /// [`release`](SharedFile::release) then.
    pub fn try_acquire(&self) -> Result<bool> {
        match self.file.try_lock() {
            Ok(()) => self.check_in_place().and_then(|()| self.write("")).map(|()| true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(unusable(error, &self.dir)),
        }
    }

    /// # Errors
    /// `Corruption` if the directory was removed or replaced.
    pub fn check_in_place(&self) -> Result<()> {
        self.pinned.check()
    }

    /// Lets another participant host the node.
    pub fn release(&self) {
        drop(self.file.unlock());
    }

    /// Publishes the node's address. `with_key` adds a new key, unless other users may open the file.
    ///
    /// # Errors
    /// As [`open`](SharedFile::open).
    pub fn publish(&self, host: &SharedHost, with_key: bool) -> Result<()> {
        let mut record = format!(" {:x} {:x} {} ", host.cluster.0, host.node.0, host.address);
        if with_key && is_private(&self.file) {
            record += &format!("{:x} ", HostKey::generate()?.0);
        }
        if host.yields {
            record += YIELDS;
        }
        record += &format!(" {SETTINGS}{}", host.settings);
        self.write(&record)
    }

    /// The host that was published last. It may have ended since.
    pub fn host(&self) -> Option<SharedHost> {
        read(&self.file, &self.header).map(|(host, _)| host)
    }

    /// Reads a directory's current key for each connection.
    pub fn keys(dir: &Path) -> HostKeys {
        let path = dir.join(NAME);
        Arc::new(move |address| {
            let file = File::open(&path).ok().filter(is_private)?;
            let (host, key) = read(&file, &header(&file).ok()?)?;
            key.filter(|_| address.is_none_or(|address| address == host.address))
        })
    }

    fn write(&self, host: &str) -> Result<()> {
        let record = format!("{:1$}\n", [&self.header, host].concat(), RECORD - 1);
        self.file.write_all_at(record.as_bytes(), 0).map_err(|error| unusable(error, &self.dir))
    }
}

/// Opens or creates a file whose contents begin with its name.
pub(super) fn open_own(dir: &Path, name: &str) -> Result<LockFile> {
    let path = dir.join(name);
    let unusable = |error| unusable(error, dir);
    let file = LockFile::new(private_file().read(true).open(&path).map_err(unusable)?);
    let mut start = vec![0; name.len()];
    file.read_at(&mut start, 0).map_err(unusable)?;
    // A power failure may leave zeroes.
    if start != name.as_bytes() && start.iter().any(|byte| *byte != 0) {
        let cause = "the data directory holds a file that distkv did not create, under a name that it needs; move the file";
        return Err(Error::invalid_argument(cause).with("file", path.display()));
    }
    Ok(file)
}

fn is_private(file: &File) -> bool {
    file.metadata().is_ok_and(|found| found.mode() & 0o077 == 0)
}

fn header(file: &File) -> std::io::Result<String> {
    file.metadata().map(|found| format!("{MAGIC} {} {}", found.dev(), found.ino()))
}

fn read(file: &File, header: &str) -> Option<(SharedHost, Option<HostKey>)> {
    let mut record = [0; RECORD];
    file.read_exact_at(&mut record, 0).ok()?;
    parse(std::str::from_utf8(&record).ok()?.strip_prefix(header)?)
}

fn parse(host: &str) -> Option<(SharedHost, Option<HostKey>)> {
    let mut fields = host.strip_prefix(' ')?.split_whitespace();
    let host = SharedHost {
        cluster: ClusterId(u128::from_str_radix(fields.next()?, 16).ok()?),
        node: NodeId(u64::from_str_radix(fields.next()?, 16).ok()?),
        address: fields.next()?.to_owned(),
        yields: fields.clone().any(|field| field == YIELDS),
        settings: fields.clone().filter_map(|field| field.strip_prefix(SETTINGS)).collect(),
    };
    Some((host, fields.next().and_then(|key| u128::from_str_radix(key, 16).ok()).map(HostKey)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use kvcore_types::Kind;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn host() -> SharedHost {
        SharedHost {
            cluster: ClusterId(u128::MAX),
            node: NodeId(7),
            address: "[::1]:7400".into(),
            yields: false,
            settings: "00ff".into(),
        }
    }

    #[test]
    fn a_record_says_that_its_host_yields_with_or_without_a_key() {
        let dir = tempfile::tempdir().unwrap();
        let host = SharedHost { yields: true, ..host() };
        let file = SharedFile::open(dir.path()).unwrap();
        for with_key in [true, false] {
            file.publish(&host, with_key).unwrap();
            assert_eq!(file.host().as_ref(), Some(&host));
            assert_eq!(SharedFile::keys(dir.path())(None).is_some(), with_key);
        }
    }

    #[test]
    fn one_participant_hosts_and_the_others_find_it() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = [(); 2].map(|()| SharedFile::open(&dir.path().join("new")).unwrap());
        assert!(first.try_acquire().unwrap() && !second.try_acquire().unwrap());
        assert_eq!(second.host(), None);
        first.publish(&host(), true).unwrap();
        assert_eq!(second.host(), Some(host()));
        drop(first);
        assert!(second.try_acquire().unwrap());
        assert_eq!(second.host(), None);
    }

    #[test]
    fn a_copy_does_not_lead_to_the_original_and_a_removed_directory_is_not_hosted() {
        let [original, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let file = SharedFile::open(original.path()).unwrap();
        file.publish(&host(), true).unwrap();
        std::fs::copy(original.path().join(NAME), copy.path().join(NAME)).unwrap();
        assert_eq!(SharedFile::open(copy.path()).unwrap().host(), None);
        drop(original);
        assert_eq!(file.try_acquire().unwrap_err().kind(), Kind::Corruption);
    }

    #[test]
    fn a_key_is_only_for_its_host_and_needs_a_private_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = SharedFile::open(dir.path()).unwrap();
        let keys = SharedFile::keys(dir.path());
        file.publish(&host(), true).unwrap();
        assert!(keys(Some(&host().address)).is_some() && keys(Some("[::1]:1")).is_none());
        let chmod = |mode| file.file.set_permissions(PermissionsExt::from_mode(mode)).unwrap();
        chmod(0o644);
        assert!(keys(None).is_none());
        file.publish(&host(), true).unwrap();
        chmod(0o600);
        assert!(keys(None).is_none());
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
