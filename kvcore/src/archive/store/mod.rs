//! Reads and writes the objects of an archive. Each request has a deadline, and each error names the object.
//!
//! - `directory` keeps them in files.
//! - `bucket` keeps them in an object store, which `http` connects to.
//!
//! An object is written whole or not at all, and is durable when the call returns.

#[cfg(feature = "archive")]
pub(super) mod bucket;
mod directory;
#[cfg(feature = "archive")]
mod http;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use self::directory::Directory;
use super::blocking;
use crate::types::config::Bucket;
use crate::types::{Error, Kind, Result};

/// The deadline of a request, and the slowest transfer that it allows for besides.
const TIMEOUT: Duration = Duration::from_secs(10);
const MIN_BYTES_PER_SECOND: u64 = 256 * 1024;
/// Listing and deleting take a request for each thousand objects.
const BULK_TIMEOUT: Duration = Duration::from_secs(120);
/// No object of an archive is larger.
const MAX_OBJECT_BYTES: u64 = 64 * 1024 * 1024;
/// The object with which a process tests its access.
const CHECK: &str = "check";

/// Objects with names of the form `FOLDER/NAME`.
pub(super) trait Store: Send + Sync {
    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>>;

    /// Without `replace`, returns false if the object exists.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes, replace: bool)
    -> BoxFuture<'a, Result<bool>>;

    /// The names within a folder that sort after `after`, in any order.
    fn list<'a>(&'a self, folder: &'a str, after: &'a str) -> BoxFuture<'a, Result<Vec<String>>>;

    /// Missing objects are no error.
    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<()>>;
}

/// An archive. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Archive {
    store: Arc<dyn Store>,
    location: Arc<str>,
}

impl Archive {
    /// Prepares the access to a bucket or directory, and makes no request.
    pub(crate) async fn open(location: &Path) -> Result<Archive> {
        let location = location.to_owned();
        let opening = blocking(move || {
            let (store, shown): (Arc<dyn Store>, _) = match Bucket::parse(&location)? {
                #[cfg(feature = "archive")]
                Some(url) => (Arc::new(bucket::Objects::open(&url)?), url.to_string()),
                #[cfg(not(feature = "archive"))]
                Some(_) => return Err(Bucket::unsupported()),
                None => (Arc::new(Directory::new(&location)), location.display().to_string()),
            };
            Ok(Archive { store, location: shown.into() })
        });
        within(TIMEOUT, opening).await
    }

    /// Its URL or path.
    pub(crate) fn location(&self) -> &str {
        &self.location
    }

    /// Adds the archive's location to an error.
    pub(crate) fn named(&self, error: Error) -> Error {
        error.with("archive", &self.location)
    }

    /// The error for an object that is missing or corrupt.
    pub(super) fn damaged(&self, object: &str, cause: &str) -> Error {
        let message = format!(
            "an object of the archive {cause}; put it back, give a cluster that still has its data an empty archive, or restore an earlier state with `distkv restore --at` (docs/archive.md#errors)"
        );
        self.named(Error::new(Kind::Corruption, message)).with("object", object)
    }

    async fn request<T>(
        &self,
        object: &str,
        limit: Duration,
        sent: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        within(limit, sent).await.map_err(|error| self.named(error).with("object", object))
    }

    /// Reads an object of about `bytes`.
    pub(super) async fn get(&self, name: &str, bytes: u64) -> Result<Option<Bytes>> {
        self.request(name, timeout(bytes), self.store.get(name)).await
    }

    pub(super) async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.request(name, timeout(bytes.len() as u64), self.store.put(name, bytes, true))
            .await
            .map(drop)
    }

    /// Writes an object unless it exists. Returns whether it has these bytes, since a repeated request finds its own write.
    pub(super) async fn create(&self, name: &str, bytes: Bytes) -> Result<bool> {
        let size = bytes.len() as u64;
        if self.request(name, timeout(size), self.store.put(name, bytes.clone(), false)).await? {
            return Ok(true);
        }
        // S3 also reports a conflict with a write in flight, which may yet fail.
        let found = self.get(name, size).await?.ok_or_else(|| {
            let error = Error::new(Kind::Unavailable, "another write of the object is in flight");
            self.named(error).with("object", name)
        })?;
        Ok(found == bytes)
    }

    /// The sorted names within a folder after `after`.
    pub(super) async fn list(&self, folder: &str, after: &str) -> Result<Vec<String>> {
        let limit = if after.is_empty() && folder != super::objects::EPOCHS {
            BULK_TIMEOUT
        } else {
            TIMEOUT
        };
        let mut names = self.request(folder, limit, self.store.list(folder, after)).await?;
        names.sort();
        Ok(names)
    }

    pub(super) async fn delete(&self, folder: &str, names: &[String]) -> Result<()> {
        for chunk in names.chunks(1000) {
            let full = chunk.iter().map(|name| format!("{folder}/{name}")).collect();
            self.request(folder, BULK_TIMEOUT, self.store.delete(full)).await?;
        }
        Ok(())
    }

    /// Checks that the archive accepts writes.
    pub(crate) async fn check_writable(&self) -> Result<()> {
        self.put(CHECK, Bytes::from_static(b"distkv\n")).await
    }

    /// Checks that a conditional write does not replace an object. Otherwise two clusters could claim the archive.
    pub(crate) async fn check_conditional_writes(&self) -> Result<()> {
        self.check_writable().await?;
        let again = self.store.put(CHECK, Bytes::from_static(b"distkv\n"), false);
        if self.request(CHECK, TIMEOUT, again).await? {
            let cause = "the object store ignores conditional writes (If-None-Match), which an archive needs; use another store or a newer version of it";
            return Err(self.named(Error::new(Kind::Unsupported, cause)));
        }
        Ok(())
    }
}

/// The deadline of a request that transfers this much.
fn timeout(bytes: u64) -> Duration {
    TIMEOUT + Duration::from_secs(bytes.min(MAX_OBJECT_BYTES) / MIN_BYTES_PER_SECOND)
}

async fn within<T>(limit: Duration, sent: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(limit, sent).await.unwrap_or_else(|_| {
        let cause = "the store has not answered in time; check the network, the endpoint and the source of the credentials";
        Err(Error::new(Kind::Unavailable, cause).with("timeout_ms", limit.as_millis()))
    })
}

fn too_large() -> Error {
    Error::new(Kind::Corruption, "the object is too large to be part of an archive")
}
