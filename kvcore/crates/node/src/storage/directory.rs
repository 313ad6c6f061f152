//! Ownership of the data directory: its layout, its lock, and the protection of files that are not distkv's.
//!
//! The path is resolved once, when the directory is locked, so a later `chdir` or a changed symbolic link has no effect.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use kvcore_runtime::os::{
    LockFile, PinnedPath, acting_user, create_private_dir, give_to_owner, private_file,
    replace_file,
};
use kvcore_storage::wal;
use kvcore_types::config::NodeConfig;
use kvcore_types::{Environment, Error, Kind, NodeId, Result};

use super::corruption::MARKER_DIR;
use super::identity::{self, Identity};
use super::layout::{LOCK, LOG, SNAPSHOTS, STATE, SUBDIRECTORIES, is_empty_dir};
use super::network;
use super::owner::give_files;
use super::space::{RESERVE, is_reserve};

pub(crate) const PEERS: &str = "distkv-peers.json";
/// A restore into the directory has not finished. It is empty, or has the next text if a node may discard the contents.
pub(crate) const RESTORING: &str = "distkv-restoring";
const OBSOLETE: &str = "obsolete\n";
/// An empty file: the last record of the node's archive may be final.
const FINAL: &str = "distkv-archive-final";
/// An empty file: the node's cluster has been found to own its archive.
const CLAIMED: &str = "distkv-archive-claimed";
/// An empty file, whose time is the last at which a start was waiting for the archive or recovering from it.
const RECOVERING: &str = "distkv-archive-start";
/// An empty file: the node last ran with TLS required.
pub(crate) const TLS_REQUIRED: &str = "distkv-tls-required";
/// The certificate revocation lists that stay in force after a restart.
const REVOCATIONS: &str = "distkv-revocations.crl";

/// An exclusively locked data directory.
pub(crate) struct Directory {
    path: PathBuf,
    writable: bool,
    _lock: LockFile,
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.writable {
            // For systems on which root cannot act as the owner.
            give_files(&self.path);
        }
    }
}

impl Directory {
    /// Creates the directory if necessary, and locks it.
    ///
    /// # Errors
    /// `InvalidArgument` if another process uses it or it cannot be created, `StorageFull`.
    pub(crate) fn lock(path: &Path) -> Result<Directory> {
        let path = &create(path)?;
        let unusable = |error| unusable(error, path);
        check_collisions(path)?;
        let lock = LockFile::new(private_file().open(path.join(LOCK)).map_err(unusable)?);
        try_lock(&lock, path)?;
        // After a crash, directory entries such as a new identity file may not be durable yet.
        File::open(path).and_then(|dir| dir.sync_all()).map_err(unusable)?;
        Ok(Directory { path: path.to_owned(), writable: true, _lock: lock })
    }

    /// Locks the directory without modifying it. Returns `None` if it has no lock file.
    ///
    /// # Errors
    /// `InvalidArgument` if there is no such directory, or a process uses it.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn lock_read_only(path: &Path) -> Result<Option<Directory>> {
        if !path.is_dir() {
            return Err(Error::invalid_argument("there is no such data directory")
                .with("data_dir", path.display()));
        }
        match File::open(path.join(LOCK)) {
            Ok(lock) => {
                let lock = LockFile::new(lock);
                try_lock(&lock, path)?;
                Ok(Some(Directory { path: path.to_owned(), writable: false, _lock: lock }))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::from(error).with("data_dir", path.display())),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// # Errors
    /// `InvalidArgument` if a restore into the directory was interrupted.
    pub(crate) fn check_restored(&self) -> Result<()> {
        if !self.path.join(RESTORING).exists() {
            return Ok(());
        }
        let message = "a restore into the data directory was interrupted; run it again, or delete the directory";
        Err(Error::invalid_argument(message).with("data_dir", self.path.display()))
    }

    /// Empties a directory that is [marked as obsolete](mark_obsolete), and replaces its identity if it has one. The files
    /// of a member are set aside. Blocks.
    pub(crate) fn discard_if_obsolete(&self, env: &Environment) -> Result<()> {
        if !fs::read(self.path.join(RESTORING)).is_ok_and(|text| text == OBSOLETE.as_bytes()) {
            return Ok(());
        }
        let identity = Identity::load(&self.path)?;
        match identity {
            Some(Identity { node, membership: Some(_) }) => {
                self.delete_old()?;
                self.set_aside(node)?;
            }
            _ => SUBDIRECTORIES
                .iter()
                .for_each(|name| drop(fs::remove_dir_all(self.path.join(name).join(".")))),
        }
        let is_left =
            |name: &&str| self.path.join(name).exists() && !is_empty_dir(&self.path.join(name));
        if let Some(name) = SUBDIRECTORIES.into_iter().find(is_left) {
            return Err(Error::internal("cannot remove an incomplete restore; delete it")
                .with("path", self.path.join(name).display()));
        }
        [PEERS, FINAL, CLAIMED, network::NAME]
            .iter()
            .try_for_each(|name| remove_durably(&self.path, name))?;
        // An identity without a membership says that the node has tried to join, and keeps it from creating a cluster.
        if identity.is_some() {
            Identity::new(env).save(&self.path)?;
        }
        unmark_obsolete(&self.path)
    }

    /// Keeps a forgotten option from turning off the access control of a secured store.
    ///
    /// # Errors
    /// `InvalidArgument` if the node last required TLS and would now serve plaintext without an explicit option.
    pub(crate) fn check_tls(&self, options: &NodeConfig) -> Result<()> {
        if options.tls.is_enabled()
            || options.allow_plaintext
            || !self.path.join(TLS_REQUIRED).exists()
        {
            return Ok(());
        }
        let message = "this node or the source of its backup last ran with TLS; set secret_file (--secret-file) or tls_dir (--tls-dir), or allow_plaintext to run without it";
        Err(Error::invalid_argument(message).with("data_dir", self.path.display()))
    }

    /// Records whether the node requires TLS. Blocks.
    pub(crate) fn record_tls(&self, options: &NodeConfig) -> Result<()> {
        let marker = self.path.join(TLS_REQUIRED);
        match marker.symlink_metadata() {
            Ok(found) if options.allow_plaintext && found.len() == 0 => fs::remove_file(marker)?,
            Err(_) if options.tls.is_enabled() && !options.allow_plaintext => {
                drop(private_file().open(marker)?)
            }
            _ => return Ok(()),
        }
        Ok(File::open(&self.path)?.sync_all()?)
    }

    /// Deletes all that [`set_aside`](Directory::set_aside) has kept.
    pub(crate) fn delete_old(&self) -> Result<()> {
        for entry in fs::read_dir(&self.path)? {
            let name = entry?.file_name();
            if let Some((stem, id)) = name.to_str().and_then(|name| name.split_once(".old-"))
                && SUBDIRECTORIES.contains(&stem)
                && id.parse::<NodeId>().is_ok_and(|node| node.to_string() == id)
            {
                fs::remove_dir_all(self.path.join(name))?;
            }
        }
        Ok(())
    }

    /// Renames the subdirectories of a node that was replaced to `NAME.old-NODE`.
    pub(crate) fn set_aside(&self, node: NodeId) -> Result<()> {
        for name in SUBDIRECTORIES.into_iter().filter(|name| self.path.join(name).exists()) {
            let path = self.path.join(name);
            fs::rename(&path, self.path.join(format!("{name}.old-{node}")))
                .map_err(|error| Error::invalid_argument("the old copy cannot be renamed; empty the data directory and start the node with addresses to join").with("directory", path.display()).because(error))?;
        }
        Ok(File::open(&self.path)?.sync_all()?)
    }
}

/// Durably marks the contents of a locked directory for the next start to discard. Blocks.
pub(crate) fn mark_obsolete(dir: &Path) -> Result<()> {
    Ok(replace_file(&dir.join(RESTORING), OBSOLETE.as_bytes())?)
}

/// Blocks.
pub(crate) fn unmark_obsolete(dir: &Path) -> Result<()> {
    remove_durably(dir, RESTORING)
}

/// Durably records whether the last record of the archive may be final. Blocks.
pub(crate) fn mark_final(dir: &Path, is_final: bool) -> Result<()> {
    if !is_final {
        return remove_durably(dir, FINAL);
    }
    private_file().open(dir.join(FINAL))?;
    Ok(File::open(dir)?.sync_all()?)
}

/// Blocks.
pub(crate) fn is_marked_final(dir: &Path) -> Result<bool> {
    Ok(dir.join(FINAL).try_exists()?)
}

/// Records that the node's cluster owns its archive. Blocks.
pub(crate) fn mark_claimed(dir: &Path) -> Result<()> {
    private_file().open(dir.join(CLAIMED))?;
    Ok(())
}

/// Blocks.
pub(crate) fn is_marked_claimed(dir: &Path) -> Result<bool> {
    Ok(dir.join(CLAIMED).try_exists()?)
}

/// Tells the other processes of a shared store that the start is going on beyond its timeout. Blocks.
pub(crate) fn mark_recovering(dir: &Path) -> Result<()> {
    Ok(private_file().open(dir.join(RECOVERING))?.set_modified(SystemTime::now())?)
}

/// The time since that was last done. Blocks.
pub fn since_recovering(dir: &Path) -> Option<Duration> {
    dir.join(RECOVERING).metadata().ok()?.modified().ok()?.elapsed().ok()
}

fn remove_durably(dir: &Path, name: &str) -> Result<()> {
    match fs::remove_file(dir.join(name)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => Ok(removed.and_then(|()| File::open(dir)?.sync_all())?),
    }
}

/// Creates a data directory if it is missing, and returns its resolved path.
pub(super) fn create(path: &Path) -> Result<PathBuf> {
    create_durably(path).and_then(|()| resolve(path)).map_err(|error| unusable(error, path))
}

/// The resolved path of the file in which a node saves its revocation lists. Blocks.
pub(crate) fn revocations_file(dir: &Path) -> Result<PathBuf> {
    Ok(resolve(dir).map_err(|error| unusable(error, dir))?.join(REVOCATIONS))
}

/// Fails if that is unknown, as without the permission to follow a link. Blocks.
pub(super) fn is_directory(path: &Path) -> Result<bool> {
    use std::io::ErrorKind::{NotADirectory, NotFound};
    match fs::metadata(path) {
        Ok(found) => Ok(found.is_dir()),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(false),
        Err(error) => Err(unusable(error, path)),
    }
}

pub(super) fn unusable(error: std::io::Error, path: &Path) -> Error {
    let message = match error.kind() {
        std::io::ErrorKind::PermissionDenied if acting_user().is_some() => {
            "root works as the owner of the data directory, who cannot use it; check where its links lead, and give its files to the owner with `chown -R`"
        }
        std::io::ErrorKind::PermissionDenied => {
            "the data directory cannot be used; run as its owner, or give it to this user with `chown -R`"
        }
        _ => "the data directory cannot be used",
    };
    let error = Error::from(error);
    match error.kind() {
        Kind::StorageFull => error,
        _ if error.is_out_of_descriptors() => error,
        _ => Error::invalid_argument(message).because(error),
    }
    .with("data_dir", path.display())
}

/// Durably creates a directory and its parents. A node that lost it in a power failure would restart with a new id.
fn create_durably(path: &Path) -> std::io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    create_durably(parent)?;
    match create_private_dir(path) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
        // For systems on which root cannot act as the owner.
        Ok(()) => give_to_owner(parent, &|depth, name| depth == 0 && path.ends_with(name)),
    }
    File::open(parent)?.sync_all()
}

/// The absolute path of a directory, without symbolic links. Links into another mount namespace, such as
/// `/proc/PID/root`, do not resolve to their target text, and are kept.
fn resolve(path: &Path) -> std::io::Result<PathBuf> {
    let inode = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino())).ok();
    if !path.is_dir() {
        return Err(std::io::ErrorKind::NotADirectory.into());
    }
    match path.canonicalize() {
        Ok(real) if inode(&real) == inode(path) => Ok(real),
        _ => std::path::absolute(path),
    }
}

fn try_lock(lock: &File, path: &Path) -> Result<()> {
    lock.try_lock().map_err(|error| {
        match error {
            TryLockError::WouldBlock => {
                let cause = if is_open_twice(path) {
                    "already open in this process"
                } else {
                    "in use by another process"
                };
                let remedy = "close the node or the shared clients that use it, or choose another directory, or open it as a shared store everywhere (shared=True, open_shared)";
                Error::invalid_argument(format!("the data directory is {cause}; {remedy}"),
                )
            }
            TryLockError::Error(error) => {
                Error::invalid_argument("the data directory cannot be used")
                    .because(error)
            }
        }
        .with("data_dir", path.display())
    })
}

/// Whether this process has a second descriptor for the directory's lock file.
fn is_open_twice(dir: &Path) -> bool {
    let Ok(lock) = dir.join(LOCK).canonicalize() else { return false };
    let descriptors = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    descriptors.filter(|entry| entry.path().read_link().is_ok_and(|file| file == lock)).count() > 1
}

/// Refuses a directory in which a foreign file has a name that distkv needs. Changes nothing.
///
/// # Errors
/// `InvalidArgument` naming the file; as [`Identity::load`].
pub(crate) fn check_collisions(dir: &Path) -> Result<()> {
    let exists = |name: &str| dir.join(name).symlink_metadata().is_ok();
    let locked = fs::metadata(dir.join(LOCK)).is_ok_and(|lock| lock.is_file() && lock.len() == 0);
    // An interrupted first start leaves the lock file and the state, but no identity.
    let ours = (locked && [STATE, identity::NAME, RESTORING].into_iter().any(exists))
        || Identity::load(dir)?.is_some();
    let collision = if ours {
        let fits = |name: &str| match name {
            RESERVE => is_reserve(&dir.join(name)),
            LOCK => dir.join(name).is_file(),
            _ => dir.join(name).is_dir(),
        };
        [RESERVE, LOCK, SNAPSHOTS, MARKER_DIR].into_iter().find(|name| exists(name) && !fits(name))
    } else {
        let files =
            [identity::NAME, "identity.new", RESERVE, PEERS, "distkv-peers.new", network::NAME]
                .into_iter()
                .chain((!locked).then_some(LOCK));
        let occupied = SUBDIRECTORIES.into_iter().filter(|name| !is_empty_dir(&dir.join(name)));
        occupied.chain(files).find(|name| exists(name))
    };
    collision.map_or(Ok(()), |name| {
        Err(Error::invalid_argument("the data directory holds a file that distkv did not create, under a name that it needs; \
             move the file or choose another directory",
        )
        .with("file", dir.join(name).display()))
    })
}

/// Detects that an open data directory or its log was removed, moved or replaced. Writes to open files would still
/// succeed then, but a restart would not find them.
pub(crate) struct LayoutGuard {
    log: PathBuf,
    pinned: [PinnedPath; 2],
}

impl LayoutGuard {
    pub(crate) fn new(dir: &Path) -> Result<LayoutGuard> {
        let log = dir.join(LOG);
        Ok(LayoutGuard { pinned: [PinnedPath::open(dir)?, PinnedPath::open(&log)?], log })
    }

    /// # Errors
    /// `Corruption`.
    pub(crate) fn check(&self) -> Result<()> {
        self.pinned.iter().try_for_each(PinnedPath::check)?;
        // A listing can miss a segment that is renamed meanwhile, so check twice.
        let emptied = (0..2).all(|_| matches!(wal::is_established(&self.log), Ok(false)));
        if emptied { Err(PinnedPath::lost(&self.log)) } else { Ok(()) }
    }
}
