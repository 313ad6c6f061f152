//! Creates an archive, and tells one that has no state yet from a location that is none.
//!
//! A mistyped prefix, a volume that is not mounted and a directory that is not shared all lack the marker.

use std::path::Path;

use kvcore_types::config::{Bucket, cluster_name, is_url};
use kvcore_types::{Error, Kind, Result};
use serde::{Deserialize, Serialize};

use super::Archive;
use super::objects::encode;

/// It has a folder, so that a short listing finds it.
const FOLDER: &str = "marker";
const NAME: &str = "archive";
pub(super) const MARKER: &str = "marker/archive";

#[derive(Serialize, Deserialize)]
struct Marker {
    /// The `cluster_name` of the clusters that may use the archive.
    name: String,
}

/// What the creation of an archive has found.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CreatedArchive {
    /// Whether the location was an archive already.
    pub existed: bool,
    /// Why the archive cannot be kept from growing, if the store refuses deletes.
    pub warning: Option<String>,
}

/// Makes a location the archive of the clusters with a name. Repeating it changes nothing.
pub async fn create(location: &Path, name: &str) -> Result<CreatedArchive> {
    if !cfg!(feature = "archive") {
        return Err(Bucket::unsupported());
    }
    cluster_name::validate(name)?;
    if Bucket::parse(location)?.is_none() && is_url(location) {
        return Err(Error::invalid_argument(
            "the archive is not the URL of a bucket; use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX",
        ));
    }
    Archive::open(location).await?.initialize(name).await
}

impl Archive {
    async fn initialize(&self, name: &str) -> Result<CreatedArchive> {
        let claimed = match self.epochs_after(0).await?.last().copied() {
            Some(epoch) => Some(self.claim_of(epoch).await?.name),
            None => None,
        };
        let marked = self.read::<Marker>(MARKER).await?.map(|marker| marker.name);
        for found in [&claimed, &marked].into_iter().flatten() {
            self.check_same_name(name, found)?;
        }
        self.create_root().await?;
        self.check_conditional_writes().await?;
        if marked.is_none() && !self.create(MARKER, encode(&Marker { name: name.into() })?).await? {
            // A concurrent creation has written another marker, perhaps with another name.
            self.check_created(name).await?;
        }
        if !self.lists_marker().await? {
            let cause = "the object store does not list an object that has just been written, which an archive needs; use another store";
            return Err(self.named(Error::new(Kind::Unsupported, cause)));
        }
        // The archive keeps the data safe without deletes.
        let warning = match self.check_deletes().await {
            Ok(()) => None,
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            Err(error) => Some(error.to_string()),
        };
        Ok(CreatedArchive { existed: claimed.is_some() || marked.is_some(), warning })
    }

    /// Checks that a location without a claim has been created as the archive of the clusters with this name.
    ///
    /// # Errors
    /// `InvalidArgument` if it is no archive, `WrongCluster` if it is that of another name.
    pub async fn check_created(&self, name: &str) -> Result<()> {
        let Some(marker) = self.read::<Marker>(MARKER).await? else {
            let message = format!(
                "the location is no archive; check its path or prefix, and that its volume is mounted and shared by all instances; \
                 for a new service, run `distkv archive create LOCATION --cluster-name {name}` once"
            );
            return Err(self.named(Error::invalid_argument(message)));
        };
        self.check_same_name(name, &marker.name)
    }

    /// Whether the location has a marker or a claim.
    pub(super) async fn exists(&self) -> Result<bool> {
        Ok(!self.epochs_after(0).await?.is_empty() || self.lists_marker().await?)
    }

    async fn lists_marker(&self) -> Result<bool> {
        Ok(self.list(FOLDER, "").await?.iter().any(|name| name == NAME))
    }

    fn check_same_name(&self, given: &str, found: &str) -> Result<()> {
        if given == found {
            return Ok(());
        }
        let message =
            "the archive belongs to a cluster with another name; check archive and cluster_name";
        let error = self.named(Error::new(Kind::WrongCluster, message)).with("given", given);
        Err(error.with("found", String::from_iter(found.escape_debug().take(128))))
    }
}

#[cfg(all(test, feature = "archive"))]
mod tests {
    use super::*;
    use crate::fixtures::claim;

    #[tokio::test]
    async fn only_the_creation_makes_a_directory_an_archive() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("archive");
        let archive = Archive::open(&path).await.unwrap();
        let error = archive.check_created("shop").await.unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.message().contains("distkv archive create"), "{error}");
        assert_eq!(archive.check_writable().await.unwrap_err().kind(), Kind::InvalidArgument);
        assert!(create(&path.join("below"), "shop").await.is_err());
        assert!(create(&path, "no name").await.is_err());
        assert!(!path.exists());

        assert!(!create(&path, "shop").await.unwrap().existed);
        let again = create(&path, "shop").await.unwrap();
        assert!(again.existed && again.warning.is_none());
        archive.check_created("shop").await.unwrap();
        assert!(archive.head().await.unwrap().is_none());
        assert_eq!(archive.check_created("mail").await.unwrap_err().kind(), Kind::WrongCluster);
        assert_eq!(create(&path, "mail").await.unwrap_err().kind(), Kind::WrongCluster);
    }

    #[tokio::test]
    async fn of_concurrent_creations_those_with_one_name_succeed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("archive");
        let names = ["shop", "mail", "shop", "mail"];
        let created = futures::future::join_all(names.map(|name| create(&path, name))).await;
        let succeeded = Vec::from_iter(created.iter().map(Result::is_ok));
        assert!(succeeded == [true, false, true, false] || succeeded == [false, true, false, true]);
    }

    #[tokio::test]
    async fn an_archive_with_a_claim_and_no_marker_keeps_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::open(dir.path()).await.unwrap();
        let first = encode(&claim(1, None)).unwrap();
        assert!(archive.create("epochs/000000000001", first).await.unwrap());
        assert_eq!(create(dir.path(), "mail").await.unwrap_err().kind(), Kind::WrongCluster);
        assert!(!dir.path().join(MARKER).exists());
        assert!(create(dir.path(), "shop").await.unwrap().existed);
    }
}
