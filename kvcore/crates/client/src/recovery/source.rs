//! Refuses a backup that is probably not the one that a prefix restore was meant to read.

use kvcore_archive::backup::Header;
use kvcore_runtime::os::warn_of_usage;
use kvcore_types::{Error, Kind, Result};
use serde::Deserialize;

use crate::misuse::off_runtime;

/// The cluster that is restored into.
#[derive(Deserialize)]
pub(super) struct Target {
    cluster: String,
    cluster_name: Option<String>,
}

impl Target {
    /// `None` for the reply of 0.4.0.
    pub(super) fn parse(json: &[u8]) -> Option<Target> {
        serde_json::from_slice(json).ok()
    }

    /// Fails if the backup's cluster has another name. It only warns of another id, which each recovery gives a service.
    pub(super) async fn check(&self, header: &Header) -> Result<()> {
        if let (Some(own), Some(other)) = (&self.cluster_name, &header.cluster_name)
            && own != other
        {
            let message = "the backup is of a cluster with another name; check the source and the endpoints; to copy keys between services, use `distkv dump --from` and `distkv load`";
            let error = Error::new(Kind::WrongCluster, message).with("cluster_name", own);
            return Err(error.with("found", String::from_iter(other.escape_debug().take(128))));
        }
        if self.cluster != header.cluster {
            let warning = format!(
                "the backup is of another cluster, or of this service before a recovery source=`{}` cluster=`{}`",
                header.cluster, self.cluster
            );
            off_runtime(move || warn_of_usage(&warning)).await;
        }
        Ok(())
    }
}
