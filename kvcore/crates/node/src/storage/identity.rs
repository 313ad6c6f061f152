//! Reads and atomically writes `identity.json`, which holds the node's id and cluster membership.

use std::fs;
use std::path::Path;

use kvcore_runtime::os::replace_file;
use kvcore_types::config::ClusterConfig;
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::{ClusterId, Environment, Error, Kind, NodeId, ReplicaId, Result};
use serde::{Deserialize, Serialize};

/// The version of the file at feature level 0. Each level adds one.
const FORMAT: u32 = 1;
pub(crate) const NAME: &str = "identity.json";

/// The node's id, and its membership once it has joined a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) node: NodeId,
    pub(crate) membership: Option<ClusterMembership>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterMembership {
    pub(crate) cluster: ClusterId,
    /// This node's replica of the metadata group.
    pub(crate) metadata: ReplicaId,
    /// On the bootstrap node: the initial configuration, to resume an interrupted bootstrap.
    pub(crate) bootstrap: Option<ClusterConfig>,
    /// The feature level that a version must support to open the directory.
    pub(crate) level: FeatureLevel,
}

impl ClusterMembership {
    /// Whether the directory is too old for a rolling upgrade.
    pub(crate) fn needs_full_stop(&self) -> bool {
        self.level < level::OLDEST
    }

    /// Whether nodes of the previous release cannot be in its cluster, because that has a later level or is about to get it.
    pub(crate) fn excludes_previous_release(&self) -> bool {
        self.level != level::OLDEST
    }

    fn format(&self) -> u32 {
        FORMAT + u32::from(self.level)
    }
}

/// The file format. Ids use their display form for readability.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    node: String,
    cluster: Option<String>,
    metadata_replica: Option<u64>,
    founding: Option<ClusterConfig>,
}

#[derive(Deserialize)]
struct Version {
    format: u32,
}

impl Identity {
    /// A random id without a membership.
    pub(crate) fn new(env: &Environment) -> Identity {
        // 0 means "no node" on the wire.
        Identity { node: NodeId(env.entropy.next_u64().max(1)), membership: None }
    }

    /// Reads the identity in a directory, if there is one.
    ///
    /// # Errors
    /// `Corruption` for a file that does not parse, `Unsupported` for a newer version, `Internal`.
    pub(crate) fn load(dir: &Path) -> Result<Option<Identity>> {
        let path = dir.join(NAME);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::from(error).with("file", path.display())),
        };
        parse(&bytes).map(Some).map_err(|error| error.with("file", path.display()))
    }

    /// Writes the identity atomically and durably.
    ///
    /// # Errors
    /// `StorageFull`, `Internal`.
    pub(crate) fn save(&self, dir: &Path) -> Result<()> {
        let stored = Stored {
            format: self.membership.as_ref().map_or(FORMAT, ClusterMembership::format),
            node: self.node.to_string(),
            cluster: self.membership.as_ref().map(|membership| membership.cluster.to_string()),
            metadata_replica: self.membership.as_ref().map(|membership| membership.metadata.0),
            founding: self.membership.as_ref().and_then(|membership| membership.bootstrap.clone()),
        };
        let mut bytes = serde_json::to_vec_pretty(&stored)
            .map_err(|error| Error::internal("identity cannot be encoded").because(error))?;
        bytes.push(b'\n');
        let path = dir.join(NAME);
        replace_file(&path, &bytes).map_err(|error| Error::from(error).with("file", path.display()))
    }
}

fn parse(bytes: &[u8]) -> Result<Identity> {
    let corrupt = || {
        Error::new(
            Kind::Corruption,
            "the node's identity does not parse; if distkv did not create this file, move it or choose another directory; if it is corrupt, see docs/reference/backups.md#replacing-and-rebuilding-a-node",
        )
    };
    // Parse the version alone first: a newer file may have unknown fields.
    let Version { format } =
        serde_json::from_slice(bytes).map_err(|error| corrupt().because(error))?;
    let level = level::known(format.wrapping_sub(FORMAT)).map_err(|_| {
        Error::new(
            Kind::Unsupported,
            "the data directory has an unsupported format; use the version of distkv that wrote it",
        )
        .with("format", format)
        .with("known", FORMAT + u32::from(level::SUPPORTED))
    })?;
    let stored: Stored = serde_json::from_slice(bytes).map_err(|error| corrupt().because(error))?;
    let node = stored.node.parse().map_err(|error| corrupt().because(error))?;
    let membership = match (stored.cluster, stored.metadata_replica) {
        (None, None) => None,
        (Some(cluster), Some(metadata)) => Some(ClusterMembership {
            cluster: cluster.parse().map_err(|error| corrupt().because(error))?,
            metadata: ReplicaId(metadata),
            bootstrap: stored.founding,
            level,
        }),
        _ => return Err(corrupt()),
    };
    Ok(Identity { node, membership })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        let bootstrap = Some(ClusterConfig::default());
        let membership = ClusterMembership {
            cluster: ClusterId(5),
            metadata: ReplicaId(1),
            bootstrap,
            level: 0,
        };
        Identity { node: NodeId(9), membership: Some(membership) }
    }

    #[test]
    fn reads_back_what_was_saved() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), None);
        for identity in [Identity { membership: None, ..identity() }, identity()] {
            identity.save(dir.path()).unwrap();
            assert_eq!(Identity::load(dir.path()).unwrap(), Some(identity));
        }
    }

    #[test]
    fn the_format_follows_the_level() {
        let dir = tempfile::tempdir().unwrap();
        for (level, format) in [(18, 19), (19, 20)] {
            let old = identity().membership.unwrap();
            assert!(old.needs_full_stop());
            let membership = ClusterMembership { level, ..old };
            assert!(!membership.needs_full_stop());
            assert_eq!(membership.excludes_previous_release(), level == 19);
            let identity = Identity { membership: Some(membership), ..identity() };
            identity.save(dir.path()).unwrap();
            let text = fs::read_to_string(dir.path().join(NAME)).unwrap();
            assert!(text.contains(&format!("\"format\": {format},")), "{text}");
            assert_eq!(Identity::load(dir.path()).unwrap(), Some(identity));
        }
    }

    #[test]
    fn corrupt_files_and_newer_versions_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        identity().save(dir.path()).unwrap();
        let path = dir.path().join(NAME);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replace("\"format\": 1", "\"format\": 99, \"new\": 0")).unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap_err().kind(), Kind::Unsupported);
        fs::write(&path, &text[..text.len() / 2]).unwrap();
        let error = Identity::load(dir.path()).unwrap_err();
        assert_eq!(error.kind(), Kind::Corruption);
        assert!(error.message().contains("identity.json"));
    }
}
