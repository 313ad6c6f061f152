//! The file in which a stopping node keeps the keys that its archive lacks, so that its next start causes no base.
//!
//! It is not synced. One that is missing, damaged or out of date only costs that base. All calls block.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;

use kvcore_runtime::os::private_file;
use kvcore_state::partition::SavedChanges;
use kvcore_types::{ClusterId, Error, ReplicaId, Result};
use xxhash_rust::xxh3::xxh3_64;

const NAME: &str = "distkv-archive-changes";
const VERSION: u8 = 1;

pub(crate) type ByReplica = BTreeMap<ReplicaId, SavedChanges>;

pub(crate) fn save(dir: &Path, cluster: ClusterId, changes: &ByReplica) -> Result<()> {
    let encoded = postcard::to_stdvec(&(VERSION, cluster, changes))
        .map_err(|error| Error::internal("cannot encode the changed keys").because(error))?;
    let mut file = private_file().truncate(true).open(dir.join(NAME))?;
    file.write_all(&xxh3_64(&encoded).to_le_bytes())?;
    Ok(file.write_all(&encoded)?)
}

/// What a node of this cluster has saved.
pub(crate) fn load(dir: &Path, cluster: ClusterId) -> ByReplica {
    let stored = std::fs::read(dir.join(NAME)).unwrap_or_default();
    let Some((checksum, encoded)) = stored.split_first_chunk() else { return ByReplica::new() };
    if u64::from_le_bytes(*checksum) != xxh3_64(encoded) {
        return ByReplica::new();
    }
    match postcard::from_bytes::<(u8, ClusterId, ByReplica)>(encoded) {
        Ok((VERSION, owner, changes)) if owner == cluster => changes,
        _ => ByReplica::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_another_cluster_or_with_any_damage_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let count = |cluster| load(dir.path(), ClusterId(cluster)).len();
        assert_eq!(count(1), 0);
        save(dir.path(), ClusterId(1), &[(ReplicaId(2), SavedChanges::none(3, 4))].into()).unwrap();
        assert_eq!([count(1), count(2)], [1, 0]);
        let intact = std::fs::read(dir.path().join(NAME)).unwrap();
        for at in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped, &intact[..at]] {
                std::fs::write(dir.path().join(NAME), damaged).unwrap();
                assert_eq!(count(1), 0);
            }
        }
    }
}
