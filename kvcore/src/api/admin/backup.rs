//! Backup, verification, restore, salvage and the creation of an archive. `docs/recovery.md` explains when to use each.
//!
//! In place of a file, each but salvage takes the URL of an object in a bucket, and each that reads takes an archive.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures::FutureExt;
use kvcore_archive::backup::{
    BackupInfo, BackupOptions, BackupOrigin, Destination, OnProgress, Progress, Reader,
    RestoreOptions, Source,
};
use kvcore_archive::{CreatedArchive, Excerpt};
use kvcore_client::{PrefixRestoreOptions, RestoredPrefix};
use kvcore_types::{Error, Kind, Result};

use crate::api::client::Client;
use crate::api::config::input::{check_directory, make_absolute, make_absolute_unless_url};
use crate::api::config::options::ScanOptions;
use crate::api::execution::op::Op;
use crate::api::execution::runtime::Runtime;
use crate::api::process::{fork, system};

/// How long a cancelled restore may take to stop and clean up.
const CLEANUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(600);
/// How long a request to an archive on a hung volume is waited for once more.
const REQUEST_CLEANUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

impl Client {
    /// Writes a backup of the whole cluster at one instant, with its users and roles. Writes pause briefly at the start.
    /// Leased keys, locks and elections are left out. A file gets its name only when it is complete and synced.
    ///
    /// # Errors
    /// `PermissionDenied` unless the caller has the role `admin` or `distkv:backup`; `InvalidArgument` for a file that cannot be created, is
    /// being written, or exists and is not a backup; `Unavailable` or `Timeout` if a partition is unavailable, or if a
    /// node stops during a backup to a stream; `StorageFull`, `Closed`, `Cancelled`.
    pub fn backup(
        &self,
        destination: impl Into<Destination>,
        options: BackupOptions,
    ) -> Op<BackupInfo> {
        self.start_backup(destination.into(), options)
    }

    fn start_backup(&self, mut destination: Destination, options: BackupOptions) -> Op<BackupInfo> {
        if let Destination::File(path) = &mut destination {
            make_absolute_unless_url(path);
        }
        let timeout = options.timeout.unwrap_or(self.default_timeout());
        self.start(|client| {
            async move { client.backup(destination, options, timeout).await }.boxed()
        })
    }

    /// Restores a backup file into this cluster, which must never have been written to. It may be in memory, and have any
    /// number of nodes. The file is verified first. Other calls fail with `Unavailable` until the restore is complete; after
    /// an interruption, call this again.
    ///
    /// # Errors
    /// As [`verify_backup`]; `InvalidArgument` if the cluster has been written to;
    /// `PermissionDenied` unless the caller is an administrator; as [`put`](Client::put).
    pub fn restore(&self, mut path: PathBuf, options: RestoreOptions) -> Op<BackupInfo> {
        make_absolute_unless_url(&mut path);
        let timeout = options.timeout.unwrap_or(self.default_timeout());
        self.start(|client| async move { client.restore(path, options, timeout).await }.boxed())
    }

    /// Restores the keys with a prefix from a backup file into this cluster, while it is in use. By default, keys that
    /// exist are kept, and none is deleted. With `replace`, the prefix becomes exactly as it was. It is not atomic, and can be
    /// repeated after an error. Restored keys get new revisions, and the TTLs that remain since the backup.
    ///
    /// The backup's key group rules for the prefix are declared first. If the cluster cannot take one, because its prefix
    /// has keys or overlaps another rule, the keys are restored without it and a warning is logged.
    ///
    /// # Errors
    /// As [`verify_backup`]; `PermissionDenied` unless the caller is an administrator; `WrongCluster` for the backup of a
    /// cluster with another name; `InvalidArgument` if the options refuse the backup; as [`put`](Client::put).
    pub fn restore_prefix(
        &self,
        mut path: PathBuf,
        prefix: Bytes,
        options: PrefixRestoreOptions,
    ) -> Op<RestoredPrefix> {
        make_absolute_unless_url(&mut path);
        let timeout = options.timeout.unwrap_or(self.default_timeout());
        self.start(|client| {
            async move { client.restore_prefix(path, prefix, options, timeout).await }.boxed()
        })
    }
}

/// Reads only the header of a backup file, so the rest may be corrupt. Blocks.
///
/// # Errors
/// As [`verify_backup`].
pub fn backup_origin(path: &Path) -> Result<BackupOrigin> {
    Ok(BackupOrigin::new(Reader::open(crate::api::resolve_path(path).into())?.header()))
}

/// For the CLI: whether a path names something in a bucket, or an archive's directory. Blocks.
pub fn is_archived(path: &Path) -> bool {
    kvcore_archive::is_archived(path)
}

/// Makes a location the archive of the clusters with a name, and checks that its store supports what they need. A new
/// cluster refuses any other location. It takes the URL of a bucket that exists, or a directory whose parent does.
/// Repeating it is harmless, also while the cluster runs.
///
/// # Errors
/// `WrongCluster` if it is the archive of another name; `InvalidArgument` for an invalid name or location; `Unsupported`
/// if the store lacks conditional writes or hard links; `PermissionDenied`, `Unavailable`.
pub fn create_archive(mut location: PathBuf, cluster_name: &str) -> Op<CreatedArchive> {
    if location.as_os_str().is_empty() {
        let cause = "the archive's location is empty; name a bucket or a directory";
        return Op::ready(Err(Error::invalid_argument(cause)));
    }
    make_absolute_unless_url(&mut location);
    let runtime = match Runtime::start("distkv-archive", 1) {
        Ok(runtime) => runtime,
        Err(error) => return Op::ready(Err(error)),
    };
    let name = cluster_name.to_owned();
    let create = async move { kvcore_archive::create(&location, &name).await };
    Op::spawn_with_finalizer(&runtime.handle().clone(), create.boxed(), move |result| {
        runtime.shutdown(REQUEST_CLEANUP_TIMEOUT);
        result
    })
}

/// Reads a backup completely, and checks it.
///
/// # Errors
/// `InvalidArgument` if it cannot be opened or is not a backup, `Corruption` if it is truncated or corrupt, `Unsupported`
/// for a newer format, `Cancelled`.
pub fn verify_backup(source: impl Into<Source>, progress: Option<OnProgress>) -> Op<BackupInfo> {
    verify_backup_at(source, None, progress)
}

/// As [`verify_backup`]. With a time, it checks the last state of an archive before that.
///
/// # Errors
/// As [`verify_backup`].
pub fn verify_backup_at(
    source: impl Into<Source>,
    at: Option<SystemTime>,
    progress: Option<OnProgress>,
) -> Op<BackupInfo> {
    let verify: Work<_> = Box::new(|source, proceed| {
        Ok(Reader::open(source)?.read_all(&mut |_, read| proceed(read))?.0)
    });
    run_offline(source.into(), at, progress, verify)
}

/// Reads the range of a scan from a backup, or from the last state of an archive before `at`, and changes neither. Of the
/// options, only the range and `reverse` count. It needs temporary space for the keys and values of the range.
///
/// # Errors
/// As [`verify_backup`]; `StorageFull`.
pub fn read_backup(
    source: impl Into<Source>,
    at: Option<SystemTime>,
    options: ScanOptions,
    progress: Option<OnProgress>,
) -> Op<Excerpt> {
    let query = options.query(std::time::Duration::ZERO);
    let read: Work<_> = Box::new(move |source, proceed| {
        let range = (&query.start[..], query.end.as_deref());
        Excerpt::read(Reader::open(source)?, range, query.reverse, proceed)
    });
    run_offline(source.into(), at, progress, read)
}

/// Restores a backup into a data directory. A node started on it is the first of a new cluster, which others join. On
/// failure or cancellation, what was written is removed.
///
/// # Errors
/// As [`verify_backup`]; `InvalidArgument` if the directory is in use or holds a node's data; `StorageFull`, `Forked`.
pub fn restore(
    source: impl Into<Source>,
    mut data_dir: PathBuf,
    options: RestoreOptions,
) -> Op<BackupInfo> {
    if let Err(error) = check_directory("data_dir", &data_dir) {
        return Op::ready(Err(error));
    }
    make_absolute(&mut data_dir);
    fork::install_handlers();
    if let Err(error) =
        crate::api::node::prepare_storage(&data_dir).and_then(|()| fork::register_engine())
    {
        return Op::ready(Err(error));
    }
    let at = options.at;
    let progress = options.progress.clone();
    let restore: Work<_> = Box::new(move |source, proceed| {
        kvcore_node::restore(source, &data_dir, &options, &system::environment(), proceed)
    });
    run_offline(source.into(), at, progress, restore)
}

/// Locks and reads the data directories of the stopped survivors of a cluster, without changing them. An ephemeral node may
/// be running. The result reports what may be missing, and writes a backup. Blocks.
///
/// # Errors
/// `InvalidArgument` for a directory that is missing, in use or not a data directory; `WrongCluster` if they belong to
/// different clusters; `Corruption` if no partition can be read; `Unsupported` if a newer version wrote one.
#[cfg(feature = "rocksdb")]
pub fn salvage(data_dirs: &[PathBuf]) -> Result<kvcore_node::Salvage> {
    let data_dirs: Vec<_> = data_dirs.iter().map(|dir| crate::api::resolve_path(dir)).collect();
    kvcore_node::Salvage::open(&data_dirs, system::environment().clock.wall_ms())
}

/// Reads a backup. It reports its progress, and stops if that returns an error.
type Work<T> = Box<dyn FnOnce(Source, &dyn Fn(Progress) -> Result<()>) -> Result<T> + Send>;

/// Runs blocking work on a dedicated thread. The operation completes only after that thread has exited.
fn run_offline<T: Send + 'static>(
    mut source: Source,
    at: Option<SystemTime>,
    progress: Option<OnProgress>,
    work: Work<T>,
) -> Op<T> {
    if let Source::File(path) = &mut source {
        make_absolute_unless_url(path);
    }
    let runtime = match Runtime::start("distkv-restore", 1) {
        Ok(runtime) => runtime,
        Err(error) => return Op::ready(Err(error)),
    };
    let run = async move {
        let copy = match &source {
            Source::File(path) => kvcore_archive::download(path, at).await?,
            Source::Stream(_) if at.is_some() => return Err(kvcore_archive::no_history()),
            Source::Stream(_) => None,
        };
        let source = copy.map_or(source, |file| Source::Stream(Box::new(file)));
        let alive = Arc::new(());
        let weak_alive = Arc::downgrade(&alive);
        let proceed = move |read| {
            progress.iter().for_each(|report| report(read));
            weak_alive
                .upgrade()
                .map(drop)
                .ok_or_else(|| Error::new(Kind::Cancelled, "the operation was cancelled"))
        };
        kvcore_runtime::blocking(move || work(source, &proceed)).await
    };
    Op::spawn_with_finalizer(&runtime.handle().clone(), run.boxed(), move |result| {
        runtime.shutdown(CLEANUP_TIMEOUT);
        result
    })
}
