//! Objects in S3, Google Cloud Storage or Azure Blob Storage, with the credentials of the environment.
//!
//! The library's errors quote URLs and response bodies, which can hold credentials. So none is passed on as text.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpError;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{
    BackoffConfig, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, RetryConfig, RetryError,
};

use super::http::Http;
use super::{MAX_OBJECT_BYTES, Store, timeout, too_large, within};
use crate::types::config::{Bucket, Cloud};
use crate::types::os::{as_process, poll_as_process};
use crate::types::{Error, Kind, Result};

/// The objects below a URL.
pub(in crate::archive) struct Objects {
    store: Box<dyn ObjectStore>,
    prefix: String,
}

impl Objects {
    /// Blocks.
    pub(in crate::archive) fn open(url: &Bucket) -> Result<Objects> {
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
                        built.map(|it| Box::new(it) as _),
                        "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL",
                    )
                }
                Cloud::Google => {
                    let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(&url.name);
                    let built = builder.with_retry(retry).with_http_connector(http).build();
                    (
                        built.map(|it| Box::new(it) as _),
                        "GOOGLE_APPLICATION_CREDENTIALS and its file",
                    )
                }
                Cloud::Azure => {
                    let builder = MicrosoftAzureBuilder::from_env().with_container_name(&url.name);
                    let built = builder.with_retry(retry).with_http_connector(http).build();
                    (
                        built.map(|it| Box::new(it) as _),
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

    /// The size of the object at the URL itself, if there is one.
    pub(in crate::archive) async fn size(&self) -> Result<Option<u64>> {
        if self.prefix.is_empty() {
            return Ok(None);
        }
        match within(timeout(0), sent(self.store.head(&self.path("")?))).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            found => Ok(Some(found?.size)),
        }
    }

    /// Reads a range of that object.
    pub(in crate::archive) async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let limit = timeout(range.end - range.start);
        within(limit, sent(self.store.get_range(&self.path("")?, range))).await
    }

    /// Writes that object. It gets its name only when `next` has returned an empty chunk.
    pub(in crate::archive) async fn write(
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

/// For requests to which only a missing bucket gives that answer.
fn no_bucket(error: Error) -> Error {
    if error.kind() != Kind::NotFound {
        return error;
    }
    Error::invalid_argument(
        "the bucket does not exist; check its name and the endpoint, or create it",
    )
    .because(error)
}

fn explain(error: &object_store::Error) -> Error {
    let first: &(dyn std::error::Error + 'static) = error;
    let causes = || std::iter::successors(Some(first), |it| it.source());
    let response = causes().find_map(|it| it.downcast_ref::<RetryError>());
    let status = response.and_then(RetryError::status).map(|it| it.as_u16());
    let (kind, message) = match (error, status) {
        (
            object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. },
            _,
        ) => (Kind::Conflict, "the object exists"),
        (object_store::Error::NotFound { .. }, _) | (_, Some(404)) => (Kind::NotFound, "not found"),
        (_, Some(401 | 403)) => (
            Kind::PermissionDenied,
            "the object store refuses access; check the credentials and their permissions (docs/archive.md#credentials)",
        ),
        (_, Some(501)) => (
            Kind::Unsupported,
            "the object store does not support a request, such as a conditional write",
        ),
        (_, Some(408 | 429 | 500..)) => (Kind::Unavailable, "the object store is unavailable"),
        (_, Some(_)) => (
            Kind::InvalidArgument,
            "the object store refuses the request; check the region, the endpoint and the credentials",
        ),
        (_, None) => (
            Kind::Unavailable,
            "cannot reach the object store, or get credentials for it; check the endpoint, the region and the credentials (docs/archive.md#credentials)",
        ),
    };
    let mut explained = Error::new(kind, message);
    if let Some(status) = status {
        explained = explained.with("status", status);
    }
    if let Some(code) = response.and_then(RetryError::body).and_then(code) {
        explained = explained.with("code", code);
    }
    // The transport's errors describe only the connection.
    match causes().skip_while(|it| !it.is::<HttpError>()).last() {
        Some(cause) => explained.because(cause.to_string()),
        None => explained,
    }
}

/// The error code in a response, such as `NoSuchBucket`.
fn code(body: &str) -> Option<&str> {
    let (code, _) = body.split_once("<Code>")?.1.split_once("</Code>")?;
    (code.len() <= 64 && code.chars().all(|it| it.is_ascii_alphanumeric())).then_some(code)
}

impl Store for Objects {
    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>> {
        async move {
            match sent(self.store.get(&self.path(name)?)).await {
                Err(error) if error.kind() == Kind::NotFound => Ok(None),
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

    fn list<'a>(&'a self, folder: &'a str, after: &'a str) -> BoxFuture<'a, Result<Vec<String>>> {
        async move {
            let prefix = self.path(folder)?;
            let listing = match after {
                "" => self.store.list(Some(&prefix)),
                _ => self
                    .store
                    .list_with_offset(Some(&prefix), &self.path(&format!("{folder}/{after}"))?),
            };
            let start = format!("{prefix}/");
            let names =
                listing.map_ok(|it| it.location.as_ref().strip_prefix(&start).map(String::from));
            let names: Vec<_> = sent(names.try_collect()).await.map_err(no_bucket)?;
            Ok(names.into_iter().flatten().filter(|name| name.as_str() > after).collect())
        }
        .boxed()
    }

    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<()>> {
        async move {
            let paths = names.iter().map(|name| self.path(name)).collect::<Result<Vec<_>>>()?;
            let mut deleted = self.store.delete_stream(stream::iter(paths).map(Ok).boxed());
            while let Some(result) = poll_as_process(deleted.next()).await {
                match result.map_err(|error| explain(&error)) {
                    Err(error) if error.kind() != Kind::NotFound => return Err(error),
                    _ => {}
                }
            }
            Ok(())
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_error_code_is_taken_from_a_response() {
        let body =
            "<Error><Code>InvalidAccessKeyId</Code><AWSAccessKeyId>key</AWSAccessKeyId></Error>";
        assert_eq!(code(body), Some("InvalidAccessKeyId"));
        assert_eq!(code("<Code>sig=secret</Code>").or(code("<Code>")), None);
    }

    #[test]
    fn the_text_of_the_librarys_errors_is_dropped() {
        let error = object_store::Error::Generic { store: "S3", source: "?sig=secret".into() };
        assert!(!explain(&error).to_string().contains("secret"));
    }
}
