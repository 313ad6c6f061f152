//! An archive in a directory: each object is a file that only its owner can read.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use kvcore_runtime::os::{Owner, create_private_dir, private_file};
use kvcore_types::{Error, Kind, Result};
use tokio::sync::Semaphore;

use super::{MAX_OBJECT_BYTES, Sizes, Store, too_large};
use crate::blocking;

/// Bounds the threads that a hung volume holds.
const THREADS: usize = 4;

pub(super) struct Directory {
    root: PathBuf,
    threads: Arc<Semaphore>,
}

impl Directory {
    pub(super) fn new(root: &Path) -> Directory {
        Directory { root: root.to_owned(), threads: Arc::new(Semaphore::new(THREADS)) }
    }

    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'_, Result<T>> {
        let mut root = self.root.clone();
        async move {
            let permit = self.threads.clone().acquire_owned().await;
            blocking(move || {
                let _permit = permit;
                Owner::of(&mut root)?.run(|| work(&root).map_err(explain))
            })
            .await
        }
        .boxed()
    }
}

fn explain(error: io::Error) -> Error {
    let error = match error.downcast::<Error>() {
        Ok(explained) => return explained,
        Err(error) => error,
    };
    let (kind, message) = match error.kind() {
        ErrorKind::FileTooLarge => return too_large(),
        ErrorKind::NotFound | ErrorKind::NotADirectory => (
            Kind::InvalidArgument,
            "the archive's directory or the one above it is missing, or is a file; check the path, and that its volume is mounted",
        ),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => (
            Kind::PermissionDenied,
            "the archive's directory cannot be used; check its permissions",
        ),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => (
            Kind::StorageFull,
            "the archive's volume is full; enlarge it, or lower archive_retention",
        ),
        _ => (Kind::Unavailable, "the archive's directory cannot be used; check its volume"),
    };
    Error::new(kind, message).because(error)
}

/// A missing file is absent only if the archive could be created, so that a missing volume is not an empty archive.
fn unless_absent<T>(root: &Path, read: io::Result<T>) -> io::Result<Option<T>> {
    let creatable = || root.is_dir() || root.symlink_metadata().is_err() && parent(root).is_dir();
    match read {
        Err(error) if error.kind() == ErrorKind::NotFound && creatable() => Ok(None),
        read => read.map(Some),
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn ensure_dir(dir: &Path) -> io::Result<()> {
    match create_private_dir(dir) {
        Ok(()) => File::open(parent(dir))?.sync_all(),
        Err(_) if dir.is_dir() => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Err(ErrorKind::NotADirectory.into())
        }
        Err(error) => Err(error),
    }
}

fn read(path: &Path) -> io::Result<Bytes> {
    // A pipe would block the open.
    let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    let size = file.metadata()?.len();
    if size > MAX_OBJECT_BYTES {
        return Err(ErrorKind::FileTooLarge.into());
    }
    let mut bytes = Vec::with_capacity(size as usize);
    file.take(MAX_OBJECT_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

/// Gives a file a second name, unless that exists. A hard link does so atomically, also on NFS. A rename with
/// `RENAME_NOREPLACE` is no substitute, since a network volume may check the name only on this machine.
fn link(file: &Path, name: &Path) -> io::Result<()> {
    fs::hard_link(file, name).map_err(|error| {
        let unsupported = [libc::EPERM, libc::EOPNOTSUPP, libc::ENOTSUP, libc::ENOSYS];
        if !error.raw_os_error().is_some_and(|code| unsupported.contains(&code)) {
            return error;
        }
        let cause = "the archive's volume has no hard links, which keep two clusters from claiming it; use a bucket's URL, or a volume such as NFS";
        io::Error::other(Error::new(Kind::Unsupported, cause).because(error))
    })
}

/// The entries of a folder whose names sort after `after`.
fn entries(root: &Path, folder: &str, after: &str) -> io::Result<Vec<(String, fs::DirEntry)>> {
    let mut entries = Vec::new();
    for entry in unless_absent(root, fs::read_dir(root.join(folder)))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().into_string().ok().filter(|name| name.as_str() > after);
        entries.extend(name.map(|name| (name, entry)));
    }
    Ok(entries)
}

fn write(root: &Path, name: &str, bytes: &[u8], replace: bool) -> io::Result<bool> {
    let path = root.join(name);
    if let Some((folder, _)) = name.split_once('/') {
        ensure_dir(&root.join(folder))?;
    }
    let temporary = root.join(format!("{name}.{:016x}.tmp", rand::random::<u64>()));
    let publish = || {
        let mut file = private_file().create_new(true).open(&temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        if replace { fs::rename(&temporary, &path) } else { link(&temporary, &path) }
    };
    let published = publish();
    if published.is_err() || !replace {
        drop(fs::remove_file(&temporary));
    }
    let written = match published {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
        published => published.map(|()| true)?,
    };
    File::open(parent(&path))?.sync_all().map(|()| written)
}

impl Store for Directory {
    fn loses_requests(&self) -> bool {
        false
    }

    fn create_root(&self) -> BoxFuture<'_, Result<()>> {
        self.run(ensure_dir)
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>> {
        let name = name.to_owned();
        self.run(move |root| unless_absent(root, read(&root.join(name))))
    }

    fn put<'a>(
        &'a self,
        name: &'a str,
        bytes: Bytes,
        replace: bool,
    ) -> BoxFuture<'a, Result<bool>> {
        let name = name.to_owned();
        self.run(move |root| write(root, &name, &bytes, replace))
    }

    fn date_ms<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, Result<Option<u64>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn list<'a>(&'a self, folder: &'a str, after: &'a str) -> BoxFuture<'a, Result<Vec<String>>> {
        let folder = folder.to_owned();
        let after = after.to_owned();
        self.run(move |root| {
            Ok(entries(root, &folder, &after)?.into_iter().map(|(name, _)| name).collect())
        })
    }

    fn sizes<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        last: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Sizes>> {
        let last = last.map(str::to_owned);
        let folder = folder.to_owned();
        let after = after.to_owned();
        self.run(move |root| {
            let mut sizes = Sizes::new();
            let mut entries = entries(root, &folder, &after)?;
            entries.retain(|(name, _)| last.as_ref().is_none_or(|last| name <= last));
            for (name, entry) in entries {
                // It may have been deleted since the listing.
                let found = unless_absent(root, fs::metadata(entry.path()))?;
                sizes.extend(found.map(|file| (name, file.len())));
            }
            Ok(sizes)
        })
    }

    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<()>> {
        self.run(move |root| {
            let remove = |name| unless_absent(root, fs::remove_file(root.join(name))).map(drop);
            names.into_iter().try_for_each(remove)
        })
    }
}
