//! Reads and writes the objects of an archive. Each request has a deadline, and each error names the object.
//!
//! - `directory` keeps them in files.
//! - `bucket` keeps them in an object store, which `http` connects to, and whose refusals `errors` explains.
//! - `resend` repeats a request that has no answer.
//!
//! An object is written whole or not at all, and is durable when the call returns.

#[cfg(feature = "archive")]
pub(super) mod bucket;
mod directory;
#[cfg(feature = "archive")]
mod errors;
#[cfg(feature = "archive")]
mod http;
mod resend;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use kvcore_types::config::Bucket;
use kvcore_types::{Error, Kind, Result};

use self::directory::Directory;
use super::blocking;
use super::checks::Check;
use super::objects::{PARTS, RECORDS};

/// The deadline of a request, and the slowest transfer that it allows for besides. Copies of a request share the link.
const TIMEOUT: Duration = Duration::from_secs(10);
const MIN_BYTES_PER_SECOND: u64 = 128 * 1024;
/// Listing and deleting take a request for each thousand objects.
const BULK_TIMEOUT: Duration = Duration::from_secs(120);
/// No object of an archive is larger.
const MAX_OBJECT_BYTES: u64 = 64 * 1024 * 1024;

/// The bytes of objects, by their names within a folder.
pub(super) type Sizes = BTreeMap<String, u64>;

/// Objects with names of the form `FOLDER/NAME`.
pub(super) trait Store: Send + Sync {
    /// Whether a request that has no answer for long may be lost, so that a copy of it can be faster.
    fn loses_requests(&self) -> bool;

    /// Creates the place that holds the objects, if the store needs one. Nothing else does.
    fn create_root(&self) -> BoxFuture<'_, Result<()>>;

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>>;

    /// Without `replace`, returns false if the object exists.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes, replace: bool)
    -> BoxFuture<'a, Result<bool>>;

    /// The names within a folder that sort after `after`, in any order.
    fn list<'a>(&'a self, folder: &'a str, after: &'a str) -> BoxFuture<'a, Result<Vec<String>>>;

    /// As `list`, with the size of each object, and only up to the name `last`.
    fn sizes<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        last: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Sizes>>;

    /// When an object was written, in Unix milliseconds, if the store has a clock of its own.
    fn date_ms<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<u64>>>;

    /// Missing objects are no error.
    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<()>>;
}

/// An archive. Cheap to clone.
#[derive(Clone)]
pub struct Archive {
    store: Arc<dyn Store>,
    location: Arc<str>,
    pub(super) check: Arc<Check>,
}

impl Archive {
    /// Prepares the access to a bucket or directory, and makes no request.
    pub async fn open(location: &Path) -> Result<Archive> {
        let location = location.to_owned();
        let opening = blocking(move || {
            let (store, shown): (Arc<dyn Store>, _) = match Bucket::parse(&location)? {
                #[cfg(feature = "archive")]
                Some(url) => (Arc::new(bucket::Objects::open(&url)?), url.to_string()),
                #[cfg(not(feature = "archive"))]
                Some(_) => return Err(Bucket::unsupported()),
                None => (Arc::new(Directory::new(&location)), location.display().to_string()),
            };
            Ok(Archive { store, location: shown.into(), check: Arc::new(Check::new()) })
        });
        within(TIMEOUT, opening).await
    }

    /// Its URL or path.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// Adds the archive's location to an error.
    pub fn named(&self, error: Error) -> Error {
        error.with("archive", &self.location)
    }

    /// The error for an object that is missing or corrupt.
    pub(super) fn damaged(&self, object: &str, cause: &str) -> Error {
        let message = format!(
            "an object of the archive {cause}; put it back, give a cluster that still has its data an empty archive, or restore an earlier state with `distkv restore --at` (docs/reference/archive.md#errors)"
        );
        self.named(Error::new(Kind::Corruption, message)).with("object", object)
    }

    /// Makes a request that transfers `bytes`, and may be repeated.
    async fn request<'a, T>(
        &self,
        object: &str,
        bytes: u64,
        limit: Duration,
        send: impl Fn() -> BoxFuture<'a, Result<T>>,
    ) -> Result<T> {
        let answer = match self.store.loses_requests() {
            true => resend::first_answer(bytes, limit, send).await,
            false => within(limit, send()).await,
        };
        answer.map_err(|error| self.named(error).with("object", object))
    }

    pub(super) async fn create_root(&self) -> Result<()> {
        within(TIMEOUT, self.store.create_root()).await.map_err(|error| self.named(error))
    }

    /// Reads an object of about `bytes`.
    pub(super) async fn get(&self, name: &str, bytes: u64) -> Result<Option<Bytes>> {
        self.request(name, bytes, timeout(bytes), || self.store.get(name)).await
    }

    pub(super) async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let size = bytes.len() as u64;
        let send = || self.store.put(name, bytes.clone(), true);
        self.request(name, size, timeout(size), send).await.map(drop)
    }

    /// Returns false if the object exists, which a copy of the same request may have caused.
    pub(super) async fn put_if_absent(&self, name: &str, bytes: Bytes) -> Result<bool> {
        let size = bytes.len() as u64;
        let send = || self.store.put(name, bytes.clone(), false);
        self.request(name, size, timeout(size), send).await
    }

    /// Writes an object unless it exists. Returns whether it has these bytes, since a repeated request finds its own write.
    pub(super) async fn create(&self, name: &str, bytes: Bytes) -> Result<bool> {
        if !self.put_if_absent(name, bytes.clone()).await? {
            // S3 also reports a conflict with a write in flight, which may yet fail.
            let found = self.get(name, bytes.len() as u64).await?.ok_or_else(|| {
                let error =
                    Error::new(Kind::Unavailable, "another write of the object is in flight");
                self.named(error).with("object", name)
            })?;
            if found != bytes {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) async fn date_ms(&self, name: &str) -> Result<Option<u64>> {
        self.request(name, 0, TIMEOUT, || self.store.date_ms(name)).await
    }

    /// The sorted names within a folder after `after`.
    pub(super) async fn list(&self, folder: &str, after: &str) -> Result<Vec<String>> {
        let send = || self.store.list(folder, after);
        let mut names = self.request(folder, 0, list_timeout(folder, after), send).await?;
        names.sort();
        Ok(names)
    }

    /// The objects within a folder after `after`, up to `last`.
    pub(super) async fn sizes(&self, folder: &str, after: &str, last: &str) -> Result<Sizes> {
        let send = || self.store.sizes(folder, after, Some(last));
        self.request(folder, 0, BULK_TIMEOUT, send).await
    }

    /// Deletes objects within a folder.
    pub(super) async fn delete(&self, folder: &str, names: &[String]) -> Result<()> {
        let objects = names.iter().map(|name| format!("{folder}/{name}")).collect();
        self.delete_objects(folder, objects).await
    }

    /// Deletes objects by their full names. An error names `folder`.
    pub(super) async fn delete_objects(&self, folder: &str, objects: Vec<String>) -> Result<()> {
        for chunk in objects.chunks(1000) {
            let deleted = within(BULK_TIMEOUT, self.store.delete(chunk.to_vec())).await;
            deleted.map_err(|error| self.named(refused_delete(error)).with("object", folder))?;
        }
        Ok(())
    }
}

/// Says what follows from a lasting error of a delete.
fn refused_delete(error: Error) -> Error {
    if error.kind() == Kind::Unavailable {
        return error;
    }
    let message =
        "the archive refuses deletes, so it grows without limit; allow the deletion of its objects";
    Error::new(error.kind(), message).because(error)
}

/// Only the records and the parts are many.
fn list_timeout(folder: &str, after: &str) -> Duration {
    if after.is_empty() && [RECORDS, PARTS].contains(&folder) { BULK_TIMEOUT } else { TIMEOUT }
}

/// The deadline of a request that transfers this much.
fn timeout(bytes: u64) -> Duration {
    TIMEOUT + Duration::from_secs(bytes.min(MAX_OBJECT_BYTES) / MIN_BYTES_PER_SECOND)
}

async fn within<T>(limit: Duration, sent: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(limit, sent).await.unwrap_or_else(|_| Err(unanswered(limit)))
}

fn unanswered(limit: Duration) -> Error {
    let cause = "the store has not answered in time; check the network, the endpoint and the source of the credentials";
    Error::new(Kind::Unavailable, cause).with("timeout_ms", limit.as_millis())
}

fn too_large() -> Error {
    Error::new(Kind::Corruption, "the object is too large to be part of an archive")
}
