//! The cluster metadata as a stopped node's directory records it.

use std::path::Path;

use kvcore_state::metadata::State;
use kvcore_types::Result;

/// The metadata with its whole log replayed, in a directory that the caller has locked. Changes no file. It is empty if it is
/// corrupt, which the start of the node reports.
#[cfg(feature = "rocksdb")]
pub(crate) fn recorded_state(dir: &Path) -> Result<State> {
    use kvcore_types::GroupId;

    use super::survivor::{Survivor, tolerate};

    let findings = &mut Vec::new();
    let Some(survivor) = tolerate(Survivor::read(dir, findings), dir, findings)? else {
        return Ok(State::default());
    };
    for tag in survivor.tags.iter().filter(|tag| tag.group == GroupId::Metadata) {
        if let Some(replayed) = survivor.replay(*tag, findings)? {
            let state = kvcore_state::metadata::stored(replayed.view.as_ref());
            return Ok(tolerate(state, dir, findings)?.unwrap_or_default());
        }
    }
    Ok(State::default())
}

/// A build without RocksDB cannot read a directory without opening it.
#[cfg(not(feature = "rocksdb"))]
pub(crate) fn recorded_state(_: &Path) -> Result<State> {
    Ok(State::default())
}
