//! Gives backups and restores a temporary file in place of an object in a bucket or a state of an archive.

use std::fs::{self, File};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use kvcore_runtime::os::{as_process, private_file, warn_of_usage};
use kvcore_types::config::Bucket;
use kvcore_types::{Error, Kind, Result};

use super::marker::MARKER;
use super::objects::{EPOCHS, RECORDS};
use super::{Archive, blocking, show_time};

/// How often the download of the latest state begins, if retention deletes that state meanwhile.
const DOWNLOADS: usize = 3;

/// Whether a path names something in a bucket, or an archive's directory. Blocks.
pub fn is_archived(path: &Path) -> bool {
    let is_archive = || {
        path.join(MARKER).is_file()
            || [EPOCHS, RECORDS].iter().any(|folder| path.join(folder).is_dir())
    };
    as_process(|| Bucket::is_named_by(path) && !path.is_file() || is_archive())
}

/// Creates a file without a name, which disappears with the process. Blocks.
pub(super) fn scratch_file(dir: &Path) -> Result<File> {
    let path = dir.join(format!("distkv-{:016x}.tmp", rand::random::<u64>()));
    let created = private_file().read(true).create_new(true).open(&path);
    created
        .and_then(|file| fs::remove_file(&path).map(|()| file))
        .map_err(|error| scratch_error(error.into(), dir))
}

pub(super) fn scratch_error(error: Error, dir: &Path) -> Error {
    let message = "cannot write a temporary copy of the data; make room in the directory, or for a command set TMPDIR";
    Error::new(error.kind(), message).with("directory", dir.display()).because(error)
}

/// The error for a restore of an earlier time from a backup file.
pub fn no_history() -> Error {
    Error::invalid_argument(
        "only an archive has earlier states; leave out the time, or name the archive",
    )
}

/// Copies a backup from a bucket, or a state of an archive: the last before `at`, or the latest. Returns `None` for
/// any other path.
pub async fn download(path: &Path, at: Option<SystemTime>) -> Result<Option<File>> {
    let named = path.to_owned();
    if !blocking(move || Ok(is_archived(&named))).await? {
        return if at.is_some() { Err(no_history()) } else { Ok(None) };
    }
    if !cfg!(feature = "archive") {
        return Err(Bucket::unsupported());
    }
    if at.is_some_and(|at| at > SystemTime::now()) {
        let cause =
            "the time is in the future; check its offset, or leave it out for the latest state";
        return Err(Error::invalid_argument(cause));
    }
    let archive = Archive::open(path).await?;
    let time_ms = at.map(|at| at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64);
    #[cfg(feature = "archive")]
    if let Some(url) = Bucket::parse(path)?
        && let Some(object) = bucket::Object::find(&url, &archive).await?
    {
        return if at.is_some() { Err(no_history()) } else { object.download().await.map(Some) };
    }
    download_state(&archive, time_ms).await.map(Some)
}

/// Copies the last state before a time, or the latest, while the cluster may be deleting old ones.
async fn download_state(archive: &Archive, time_ms: Option<u64>) -> Result<File> {
    for _ in 0..DOWNLOADS {
        let point = archive.point_at(time_ms).await?;
        if time_ms.is_some() {
            let chosen = format!(
                "the archive's last state before that time is of {}",
                show_time(point.time_ms)
            );
            kvcore_runtime::spawn_blocking(move || warn_of_usage(&chosen)).await.unwrap_or(());
        }
        match archive.fetch(&point, std::env::temp_dir(), &|_, _| ()).await {
            Err(error) if error.kind() == Kind::Corruption => {
                if !archive.has_expired(point.record).await? {
                    return Err(error);
                }
            }
            fetched => return fetched,
        }
        if time_ms.is_some() {
            let cause = "retention has deleted that state while it was read; choose a later time, or raise archive_retention";
            return Err(archive.named(Error::invalid_argument(cause)));
        }
    }
    let cause = "retention has deleted the latest state each time while it was read; raise archive_retention, or run this closer to the archive";
    Err(archive.named(Error::new(Kind::Unavailable, cause)).with("attempts", DOWNLOADS))
}

/// A backup that is written to a temporary file, and then uploaded.
#[cfg_attr(not(feature = "archive"), allow(dead_code))]
pub struct Staged {
    url: Bucket,
    file: File,
}

impl Staged {
    /// `None` unless the path is the URL of a bucket. Fails early if that cannot be used.
    pub async fn at(path: &Path) -> Result<Option<Staged>> {
        let Some(url) = Bucket::parse(path)? else { return Ok(None) };
        let archive = Archive::open(path).await?;
        if url.path.is_empty() || archive.exists().await? {
            let cause = "the URL names a bucket or an archive; add the name of the backup";
            return Err(Error::invalid_argument(cause).with("url", url));
        }
        Ok(Some(Staged { url, file: blocking(|| scratch_file(&std::env::temp_dir())).await? }))
    }

    /// The file to write the backup to.
    pub fn file(&self) -> Result<File> {
        Ok(self.file.try_clone()?)
    }

    /// Uploads the complete backup of a cluster. It replaces only an empty object, or an earlier backup of that cluster.
    #[cfg(feature = "archive")]
    pub async fn upload(self, cluster: &str) -> Result<()> {
        bucket::upload(&self.url, self.file, cluster)
            .await
            .map_err(|error| error.with("url", &self.url))
    }

    /// Without the feature `archive`, there is no bucket to upload to.
    #[cfg(not(feature = "archive"))]
    pub async fn upload(self, _: &str) -> Result<()> {
        Err(Bucket::unsupported())
    }
}

#[cfg(feature = "archive")]
mod bucket {
    use std::fs::File;
    use std::io::{Cursor, Read, Seek, Write};
    use std::sync::Arc;

    use futures::FutureExt;
    use kvcore_types::config::Bucket;
    use kvcore_types::{Error, Kind, Result};

    use super::{scratch_error, scratch_file};
    use crate::backup::Reader;
    use crate::store::bucket::Objects;
    use crate::{Archive, blocking};

    /// The size of a request, and the most requests of an upload that S3 accepts.
    const CHUNK_BYTES: u64 = 16 * 1024 * 1024;
    const MAX_CHUNKS: u64 = 10_000;

    async fn open(url: &Bucket) -> Result<Objects> {
        let url = url.clone();
        blocking(move || Objects::open(&url)).await
    }

    /// A single backup.
    pub(super) struct Object {
        url: Bucket,
        objects: Objects,
        size: u64,
    }

    impl Object {
        /// Some stores answer for a prefix as for an empty object.
        pub(super) async fn find(url: &Bucket, archive: &Archive) -> Result<Option<Object>> {
            let objects = open(url).await?;
            let size = match objects.size().await {
                Ok(size) => size,
                // An archive's credentials need not cover the name of its prefix. The refusal of a listing also says
                // more, since this one has no body.
                Err(error) if error.kind() != Kind::Unavailable && archive.exists().await? => None,
                Err(error) => return Err(error.with("url", url)),
            };
            match size.filter(|size| *size > 0) {
                Some(size) if archive.exists().await.unwrap_or(false) => {
                    let cause = "the URL names both an object and an archive; rename the object";
                    Err(Error::invalid_argument(cause).with("url", url).with("bytes", size))
                }
                size => Ok(size.map(|size| Object { url: url.clone(), objects, size })),
            }
        }

        pub(super) async fn download(self) -> Result<File> {
            let dir = std::env::temp_dir();
            let mut file = blocking(|| scratch_file(&std::env::temp_dir())).await?;
            for start in (0..self.size).step_by(CHUNK_BYTES as usize) {
                let read = self.objects.read(start..self.size.min(start + CHUNK_BYTES)).await;
                let chunk = read.map_err(|error| error.with("url", &self.url))?;
                let written = blocking(move || Ok(file.write_all(&chunk).map(|()| file)?));
                file = written.await.map_err(|error| scratch_error(error, &dir))?;
            }
            file.rewind()?;
            Ok(file)
        }
    }

    pub(super) async fn upload(url: &Bucket, mut file: File, cluster: &str) -> Result<()> {
        let objects = open(url).await?;
        if let Some(size @ 1..) = objects.size().await? {
            let start = objects.read(0..size.min(CHUNK_BYTES)).await?;
            if !Reader::new(Box::new(Cursor::new(start)), size)
                .is_ok_and(|old| old.header().cluster == cluster)
            {
                let cause = "the object exists and is not a readable backup of this cluster; move it, or choose another name";
                return Err(Error::invalid_argument(cause));
            }
        }
        let chunk_bytes = CHUNK_BYTES.max(file.stream_position()?.div_ceil(MAX_CHUNKS));
        file.rewind()?;
        let file = Arc::new(file);
        let mut next = move || {
            let file = file.clone();
            blocking(move || {
                let mut chunk = Vec::new();
                file.take(chunk_bytes).read_to_end(&mut chunk)?;
                Ok(chunk.into())
            })
            .boxed()
        };
        objects.write(&mut next).await
    }
}
