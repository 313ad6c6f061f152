//! The options of the archive, and the URLs of buckets.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cluster::out_of_range;
use crate::error::{Error, Kind, Result};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The archive of a cluster. Start from `default()`, and give all nodes the same values.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ArchiveOptions {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or a directory. Needs `cluster_name`, and the
    /// cargo feature `archive`. Default: none.
    pub location: Option<PathBuf>,
    /// The time between two increments, 0.1 s to an hour. Default: 10 s.
    pub interval: Duration,
    /// How long earlier states are kept, a second to 90 days. Default: a day.
    pub retention: Duration,
}

impl Default for ArchiveOptions {
    fn default() -> ArchiveOptions {
        ArchiveOptions { location: None, interval: Duration::from_secs(10), retention: DAY }
    }
}

impl ArchiveOptions {
    pub(super) fn validate(
        &self,
        cluster_name: Option<&str>,
        data_dir: Option<&Path>,
    ) -> Result<()> {
        let Some(location) = &self.location else {
            let cause = "archive_interval and archive_retention need archive; set it";
            let unset = *self == ArchiveOptions::default();
            return if unset { Ok(()) } else { Err(Error::invalid_argument(cause)) };
        };
        if !cfg!(feature = "archive") {
            return Err(Bucket::unsupported());
        }
        if !(Duration::from_millis(100)..=DAY / 24).contains(&self.interval) {
            let seconds = self.interval.as_secs_f64();
            return Err(out_of_range("archive_interval", seconds, "0.1 s to an hour".into()));
        }
        if !(Duration::from_secs(1)..=90 * DAY).contains(&self.retention) {
            let seconds = self.retention.as_secs_f64();
            return Err(out_of_range("archive_retention", seconds, "1 s to 90 days".into()));
        }
        let cause = match Bucket::parse(location)? {
            _ if cluster_name.is_none() => {
                "archive needs cluster_name, so that no other service takes its data; set it"
            }
            Some(_) => return Ok(()),
            None if location.as_os_str().is_empty() => {
                "archive is empty; name a bucket or a directory"
            }
            None if is_url(location) => {
                "archive is not the URL of a bucket; use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX, and pass it as text, not as a path"
            }
            None if data_dir.is_some_and(|data| location.starts_with(data)) => {
                "archive is inside the data directory; choose a bucket, or a volume that outlives the instance"
            }
            None => return Ok(()),
        };
        Err(Error::invalid_argument(cause))
    }
}

/// Whether a path has a component such as `s3:`, as a URL does also after a path library has normalized it.
pub fn is_url(path: &Path) -> bool {
    let is_scheme = |text: &str| {
        text.len() >= 2
            && text.starts_with(|first: char| first.is_ascii_alphabetic())
            && text.chars().all(|character| character.is_ascii_alphanumeric() || character == '+')
    };
    path.iter().filter_map(|name| name.to_str()?.strip_suffix(':')).any(is_scheme)
}

/// An object store's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    /// Amazon S3, or a compatible server.
    S3,
    /// Google Cloud Storage.
    Google,
    /// Azure Blob Storage.
    Azure,
}

const SCHEMES: [(&str, Cloud); 3] =
    [("s3", Cloud::S3), ("gs", Cloud::Google), ("az", Cloud::Azure)];

/// An object in a bucket, or a prefix of objects. It holds no credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// The service that the URL's scheme names.
    pub cloud: Cloud,
    /// The name of the bucket or container.
    pub name: String,
    /// Without a slash at either end.
    pub path: String,
}

impl Bucket {
    fn split(url: &Path) -> Option<(Cloud, &str)> {
        let (scheme, rest) = url.to_str()?.trim().split_once("://")?;
        Some((SCHEMES.iter().find(|known| known.0.eq_ignore_ascii_case(scheme))?.1, rest))
    }

    /// Whether the text begins with the scheme of a bucket.
    pub fn is_named_by(url: &Path) -> bool {
        Bucket::split(url).is_some()
    }

    /// `None` without such a scheme.
    ///
    /// # Errors
    /// `InvalidArgument`. It does not quote the URL, which may hold a credential.
    pub fn parse(url: &Path) -> Result<Option<Bucket>> {
        let Some((cloud, rest)) = Bucket::split(url) else { return Ok(None) };
        let (name, path) = rest.split_once('/').unwrap_or((rest, ""));
        let path = path.trim_end_matches('/');
        let is_name =
            |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
        let is_segment = |segment: &str| {
            !["", ".", ".."].contains(&segment) && !segment.contains(char::is_control)
        };
        let cause = if rest.contains(['?', '#', '@']) || name.contains(':') {
            "it takes no credentials, endpoint or options; set them in the environment (docs/reference/archive.md#credentials)"
        } else if name.is_empty() || !name.chars().all(is_name) {
            "the bucket's name may have only letters, digits, hyphens, underscores and dots"
        } else if !path.is_empty() && !path.split('/').all(is_segment) {
            "its path has an empty segment, `.`, `..` or a control character"
        } else {
            return Ok(Some(Bucket { cloud, name: name.into(), path: path.into() }));
        };
        Err(Error::invalid_argument(format!("malformed URL of a bucket: {cause}")))
    }

    /// The error of a build without the feature.
    pub fn unsupported() -> Error {
        let cause = "this build has no support for archives and buckets; enable the cargo feature `archive`";
        Error::new(Kind::Unsupported, cause)
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = SCHEMES.iter().find(|known| known.1 == self.cloud).map_or("", |known| known.0);
        let slash = if self.path.is_empty() { "" } else { "/" };
        write!(f, "{scheme}://{}{slash}{}", self.name, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_normalized_and_errors_quote_no_credential() {
        for (url, shown) in [
            ("s3://bucket/shop/", "s3://bucket/shop"),
            (" GS://my.bucket/a b/é\n", "gs://my.bucket/a b/é"),
            ("az://container", "az://container"),
        ] {
            assert_eq!(Bucket::parse(Path::new(url)).unwrap().unwrap().to_string(), shown);
        }
        for url in [
            "s3://key:secret@bucket/shop",
            "s3://key:sec/ret@bucket/shop",
            "az://container/shop?sig=secret",
            "s3://localhost:9000/bucket",
            "s3:///shop",
            "s3://bucket/a//b",
            "s3://bucket/../b",
        ] {
            assert!(
                !Bucket::parse(Path::new(url)).unwrap_err().to_string().contains("sec"),
                "{url}"
            );
        }
        assert_eq!(Bucket::parse(Path::new("./s3://bucket")).unwrap(), None);
    }

    #[test]
    fn a_url_is_recognized_after_it_has_become_a_path() {
        for path in ["s3://bucket", "s3:/bucket", "/app/s3:/bucket", "https://host/x", "file:///x"]
        {
            assert!(is_url(Path::new(path)), "{path}");
        }
        for path in ["/backups", "backups/12:", "/a:b/c", "C:/backups"] {
            assert!(!is_url(Path::new(path)), "{path}");
        }
    }
}
