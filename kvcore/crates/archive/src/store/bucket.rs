//! Objects in S3, Google Cloud Storage or Azure Blob Storage, with the credentials of the environment.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use kvcore_runtime::os::{as_process, poll_as_process};
use kvcore_types::config::{Bucket, Cloud};
use kvcore_types::{Error, Kind, Result};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{
    BackoffConfig, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, RetryConfig,
};

use super::errors::{explain, explain_delete, no_bucket};
use super::http::Http;
use super::{MAX_OBJECT_BYTES, Sizes, Store, timeout, too_large, within};

/// The objects below a URL.
pub(crate) struct Objects {
    store: Box<dyn ObjectStore>,
    prefix: String,
}

impl Objects {
    /// Blocks.
    pub(crate) fn open(url: &Bucket) -> Result<Objects> {
        // The default retries last for minutes.
        let backoff =
            BackoffConfig { max_backoff: Duration::from_secs(1), ..BackoffConfig::default() };
        let retry = RetryConfig { backoff, max_retries: 3, retry_timeout: Duration::from_secs(5) };
        let store = as_process(|| {
            let http = Http::new()?;
            let (store, variables): (object_store::Result<Box<dyn ObjectStore>>, _) = match url
                .cloud
            {
                Cloud::S3 => {
                    let builder = AmazonS3Builder::from_env().with_bucket_name(&url.name);
                    let built = builder.with_retry(retry).with_http_connector(http).build();
                    (
                        built.map(|store| Box::new(store) as _),
                        "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL",
                    )
                }
                Cloud::Google => {
                    let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(&url.name);
                    let built = builder.with_retry(retry).with_http_connector(http).build();
                    (
                        built.map(|store| Box::new(store) as _),
                        "GOOGLE_APPLICATION_CREDENTIALS and its file",
                    )
                }
                Cloud::Azure => {
                    let builder = MicrosoftAzureBuilder::from_env().with_container_name(&url.name);
                    let built = builder.with_retry(retry).with_http_connector(http).build();
                    (
                        built.map(|store| Box::new(store) as _),
                        "AZURE_STORAGE_ACCOUNT_NAME and the other AZURE_ variables",
                    )
                }
            };
            store.map_err(|_| {
                let cause = format!(
                    "the settings of the object store are incomplete or invalid; check {variables}"
                );
                Error::invalid_argument(cause).with("url", url)
            })
        })?;
        Ok(Objects { store, prefix: url.path.clone() })
    }

    /// The empty name is the object at the URL itself.
    fn path(&self, name: &str) -> Result<Path> {
        Path::parse(format!("{}/{name}", self.prefix).trim_matches('/'))
            .map_err(|_| Error::invalid_argument("the URL does not name an object"))
    }

    /// Whether a listing shows that an object is absent. S3 may hide that from a read, unless the credentials can list
    /// the whole bucket.
    async fn is_unlisted(&self, object: &str) -> bool {
        let Some((folder, name)) = object.rsplit_once('/') else { return false };
        let before = name.get(..name.len().saturating_sub(1)).unwrap_or_default();
        self.sizes(folder, before, Some(name)).await.is_ok_and(|listed| !listed.contains_key(name))
    }

    /// The size of the object at the URL itself, if there is one.
    pub(crate) async fn size(&self) -> Result<Option<u64>> {
        if self.prefix.is_empty() {
            return Ok(None);
        }
        match within(timeout(0), sent(self.store.head(&self.path("")?))).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            found => Ok(Some(found?.size)),
        }
    }

    /// Reads a range of that object.
    pub(crate) async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let limit = timeout(range.end - range.start);
        within(limit, sent(self.store.get_range(&self.path("")?, range))).await
    }

    /// Writes that object. It gets its name only when `next` has returned an empty chunk.
    pub(crate) async fn write(
        &self,
        next: &mut (dyn FnMut() -> BoxFuture<'static, Result<Bytes>> + Send),
    ) -> Result<()> {
        let path = self.path("")?;
        let mut upload: Box<dyn MultipartUpload> =
            within(timeout(0), sent(self.store.put_multipart(&path))).await?;
        let send = async {
            loop {
                let chunk = next().await?;
                if chunk.is_empty() {
                    return within(timeout(MAX_OBJECT_BYTES), sent(upload.complete()))
                        .await
                        .map(drop);
                }
                within(timeout(chunk.len() as u64), sent(upload.put_part(chunk.into()))).await?;
            }
        };
        let written = send.await;
        if written.is_err() {
            drop(within(timeout(0), sent(upload.abort())).await);
        }
        written
    }
}

/// A request may read a token file that only the process's own user can.
async fn sent<T>(request: impl Future<Output = object_store::Result<T>>) -> Result<T> {
    poll_as_process(request).await.map_err(|error| explain(&error))
}

impl Store for Objects {
    fn loses_requests(&self) -> bool {
        true
    }

    fn create_root(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>> {
        async move {
            match sent(self.store.get(&self.path(name)?)).await {
                Err(error) if error.kind() == Kind::NotFound => Ok(None),
                Err(error) if error.kind() == Kind::PermissionDenied => {
                    if self.is_unlisted(name).await { Ok(None) } else { Err(error) }
                }
                Ok(found) if found.meta.size > MAX_OBJECT_BYTES => Err(too_large()),
                found => sent(found?.bytes()).await.map(Some),
            }
        }
        .boxed()
    }

    fn put<'a>(
        &'a self,
        name: &'a str,
        bytes: Bytes,
        replace: bool,
    ) -> BoxFuture<'a, Result<bool>> {
        async move {
            let mode = if replace { PutMode::Overwrite } else { PutMode::Create };
            match sent(self.store.put_opts(&self.path(name)?, bytes.into(), mode.into())).await {
                Err(error) if error.kind() == Kind::Conflict && !replace => Ok(false),
                written => written.map(|_| true).map_err(no_bucket),
            }
        }
        .boxed()
    }

    fn date_ms<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<u64>>> {
        async move {
            let found = sent(self.store.head(&self.path(name)?)).await?;
            Ok(found.last_modified.timestamp_millis().try_into().ok())
        }
        .boxed()
    }

    fn list<'a>(&'a self, folder: &'a str, after: &'a str) -> BoxFuture<'a, Result<Vec<String>>> {
        self.sizes(folder, after, None).map_ok(|sizes| sizes.into_keys().collect()).boxed()
    }

    fn sizes<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        last: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Sizes>> {
        async move {
            let prefix = self.path(folder)?;
            let listing = match after {
                "" => self.store.list(Some(&prefix)),
                _ => self
                    .store
                    .list_with_offset(Some(&prefix), &self.path(&format!("{folder}/{after}"))?),
            };
            let start = format!("{prefix}/");
            let sizes = listing.map_ok(|object| {
                let name = object.location.as_ref().strip_prefix(&start);
                name.filter(|name| *name > after).map(|name| (name.to_owned(), object.size))
            });
            // The stores list in the order of the names, so no further page is requested.
            let sizes = sizes.try_take_while(|listed| {
                let bounded = listed.as_ref().zip(last);
                std::future::ready(
                    Ok(bounded.is_none_or(|((name, _), last)| name.as_str() <= last)),
                )
            });
            let sizes: Vec<_> = sent(sizes.try_collect()).await.map_err(no_bucket)?;
            Ok(sizes.into_iter().flatten().collect())
        }
        .boxed()
    }

    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<()>> {
        async move {
            let paths = names.iter().map(|name| self.path(name)).collect::<Result<Vec<_>>>()?;
            let mut deleted = self.store.delete_stream(stream::iter(paths).map(Ok).boxed());
            while let Some(result) = poll_as_process(deleted.next()).await {
                match result.map_err(|error| explain_delete(&error)) {
                    Err(error) if error.kind() != Kind::NotFound => return Err(error),
                    _ => {}
                }
            }
            Ok(())
        }
        .boxed()
    }
}
