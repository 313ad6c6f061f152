//! Reads a replica's stored state without starting it, for offline checks.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use kvcore_storage::engine::{Content, Family, View, keys};
use kvcore_storage::wal::{Position, Record, Tag};
use kvcore_types::{Error, GroupId, Kind, ReplicaId, Result};

use super::applied::Applied;
use super::log_store::{self, decode_position, decode_vote};
use crate::snapshot::marker::InstallMarker;
use crate::snapshot::receiver;
use crate::types::position;

/// A replica's stored vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The newest term that the replica knows of.
    pub term: u64,
    /// The replica that it voted for in that term.
    pub voted_for: ReplicaId,
}

/// The Raft metadata stored with a group's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The replica that owns the state.
    pub replica: ReplicaId,
    /// The last applied position.
    pub applied: Option<Position>,
    /// The voters at that position.
    pub voters: Vec<ReplicaId>,
}

/// The vote in a log.
///
/// # Errors
/// `Corruption`.
pub fn vote(stored: &[u8]) -> Result<Vote> {
    let vote = decode_vote(stored)?;
    Ok(Vote { term: vote.leader_id.term, voted_for: ReplicaId(vote.leader_id.voted_for) })
}

/// The committed position in a log.
///
/// # Errors
/// `Corruption`.
pub fn committed(stored: &[u8]) -> Result<Position> {
    decode_position(stored)
}

/// An entry's application payload; `None` for Raft's internal entries.
///
/// # Errors
/// `Corruption`.
pub fn payload(record: Record) -> Result<Option<Bytes>> {
    use openraft::impls::EntryPayload;
    match log_store::entry(record)?.payload {
        EntryPayload::Normal(payload) => Ok(Some(payload.0)),
        EntryPayload::Blank | EntryPayload::Membership(_) => Ok(None),
    }
}

/// Reads the Raft metadata of a group's state.
///
/// # Errors
/// `Corruption`, or the view's error.
pub fn stored(view: &dyn View, group: GroupId) -> Result<Option<Stored>> {
    let Some(owner) = view.get(Family::Meta, &keys::replica(group))? else { return Ok(None) };
    let owner: [u8; 8] = owner.as_ref().try_into().map_err(|_| {
        Error::new(Kind::Corruption, "the stored replica id has the wrong length")
            .with("group", group)
            .with("bytes", owner.len())
    })?;
    let applied = view.get(Family::Meta, &keys::applied(group))?;
    let meta = Applied::stored(applied)?.meta()?;
    let membership = meta.last_membership.membership();
    Ok(Some(Stored {
        replica: ReplicaId(u64::from_le_bytes(owner)),
        applied: meta.last_log_id.as_ref().map(position),
        voters: membership.voter_ids().map(ReplicaId).collect(),
    }))
}

/// A snapshot whose installation was interrupted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interrupted {
    /// Its directory.
    pub folder: PathBuf,
    /// Its last log position.
    pub position: Option<Position>,
    /// The number of files.
    pub runs: usize,
    /// Their total size.
    pub bytes: u64,
}

impl Interrupted {
    /// Whether the snapshot is for this replica.
    pub fn is_of(&self, tag: Tag) -> bool {
        self.folder
            .file_name()
            .is_some_and(|name| name.to_string_lossy() == receiver::dir_name(tag))
    }
}

/// The interrupted installs in `dir`, which the next start resumes. A corrupt one is listed as an error.
///
/// # Errors
/// `Internal` if the directory cannot be read.
pub fn interrupted(dir: &Path) -> Result<Vec<Result<Interrupted>>> {
    let mut found = Vec::new();
    if !dir.is_dir() {
        return Ok(found);
    }
    for entry in std::fs::read_dir(dir)? {
        let folder = entry?.path();
        if !crate::snapshot::temp_dir::is_snapshot(&folder) {
            continue;
        }
        match InstallMarker::read(&folder) {
            Ok(None) => {}
            Ok(Some(marker)) => found.push(check(folder, &marker)),
            Err(error) => found.push(Err(error)),
        }
    }
    Ok(found)
}

fn check(folder: PathBuf, marker: &InstallMarker) -> Result<Interrupted> {
    let runs = marker.runs(&folder);
    let mut total = 0;
    for run in &runs {
        let Content::File { path, bytes } = &run.content else { continue };
        let actual = std::fs::metadata(path).map(|metadata| metadata.len()).unwrap_or_default();
        if actual != *bytes {
            return Err(Error::new(Kind::Corruption, "a file of a snapshot has the wrong size")
                .with("file", path.display())
                .with("bytes", actual)
                .with("expected", bytes));
        }
        total += bytes;
    }
    Ok(Interrupted { folder, position: marker.position, runs: runs.len(), bytes: total })
}
