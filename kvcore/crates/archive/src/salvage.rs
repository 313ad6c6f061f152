//! What the recovery from a lost quorum needs of an archive.
//!
//! A salvage is an archive of its own, in a folder of the cluster's. So `verify` and `restore` read it, it is written
//! without a temporary copy, and a repeated attempt adds a record instead of replacing one.

use std::path::Path;

use kvcore_types::{ClusterId, Error, Kind, Result};

use super::{Archive, Claim, Epoch, Head, Point, Positions, Standing, create};
use crate::backup::Header;

impl Head {
    /// The header and positions of the latest state, unless that is still the one of the cluster's predecessor.
    pub fn own_state(&self) -> Option<(&Header, &Positions)> {
        Some((&self.cut.as_ref()?.header, &self.point()?.positions))
    }
}

impl Archive {
    /// Checks that the objects of a state exist.
    pub async fn check_state(&self, point: &Point) -> Result<()> {
        self.check_intact(point.record).await
    }

    /// Opens the salvage of a cluster below its archive's `location`, and creates it if necessary. Returns its path or URL too.
    pub async fn salvage(
        location: &Path,
        name: &str,
        cluster: ClusterId,
        now_ms: u64,
    ) -> Result<(String, Epoch)> {
        let location = location.join(format!("salvage-{cluster}"));
        create(&location, name).await?;
        let salvage = Archive::open(&location).await?;
        let claim = Claim {
            name: name.into(),
            cluster: cluster.to_string(),
            joins: true,
            predecessor: None,
        };
        let head = match salvage.standing(name, cluster).await? {
            Standing::Empty => salvage.claim(None, claim, now_ms).await?,
            Standing::Own(head) => Some(*head),
            _ => None,
        };
        let taken = || {
            Error::new(Kind::Conflict, "another cluster has written to the salvage; move it away")
        };
        let head = head.ok_or_else(|| salvage.named(taken()))?;
        Ok((salvage.location().to_owned(), Epoch::new(salvage, head, true)))
    }
}
