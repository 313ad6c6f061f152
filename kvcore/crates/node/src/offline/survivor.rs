//! Reads the replicas in a stopped node's data directory, and replays their logs in memory. It changes no file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvcore_raft::offline;
use kvcore_raft::verify::{self, Interrupted};
use kvcore_state::{metadata, partition};
use kvcore_storage::engine::{Engine, MemoryEngine, RocksEngine, ScratchEngine, View, keys};
use kvcore_storage::wal::{self, Position, Tag};
use kvcore_types::{ClusterId, Error, GroupId, Kind, Layout, PartitionId, Result};

use crate::storage::corruption::CorruptReplicas;
use crate::storage::directory::Directory;
use crate::storage::drain_file::DrainFile;
use crate::storage::identity::Identity;
use crate::storage::layout::{LOG, SNAPSHOTS, STATE};

/// A data directory, which is locked unless an ephemeral node runs on it.
pub(super) struct Survivor {
    pub(super) path: PathBuf,
    /// `None` if its identity file is lost.
    pub(super) cluster: Option<ClusterId>,
    /// The replicas for which it has a log or state.
    pub(super) tags: BTreeSet<Tag>,
    /// The partitions with applied entries.
    pub(super) stored: Vec<PartitionId>,
    /// Determines the limits used to replay partition logs.
    pub(super) layout: Layout,
    state: Arc<dyn View>,
    wal: Option<wal::Inspection>,
    interrupted: Vec<Interrupted>,
    corruption: Option<CorruptReplicas>,
    is_running: bool,
    _lock: Option<Directory>,
}

/// A replica with its log fully replayed.
pub(super) struct Candidate {
    pub(super) position: Position,
    pub(super) view: Arc<dyn View>,
    /// The voters as of that position.
    pub(super) voters: Vec<BTreeSet<u64>>,
    /// Whether it has every entry that it acknowledged.
    pub(super) intact: bool,
}

fn empty() -> Result<Arc<dyn View>> {
    MemoryEngine::new(0).view()
}

/// Records a failure as a finding. Data in a newer format remains an error.
pub(super) fn tolerate<T>(
    read: Result<T>,
    path: &Path,
    findings: &mut Vec<String>,
) -> Result<Option<T>> {
    match read.map_err(|error| error.with("data_dir", path.display())) {
        Ok(read) => Ok(Some(read)),
        Err(error) if error.kind() == Kind::Unsupported => Err(error),
        Err(error) => {
            findings.push(error.to_string());
            Ok(None)
        }
    }
}

impl Survivor {
    /// # Errors
    /// `InvalidArgument` if the directory is missing, in use by a node on a persistent disk, or not a data directory; `Unsupported`.
    pub(super) fn open(path: &Path, findings: &mut Vec<String>) -> Result<Survivor> {
        // The directory of an ephemeral node ends with its instance, so it can be read only while that runs.
        let is_running = DrainFile::has_running_node(path);
        let lock = if is_running { None } else { Directory::lock_read_only(path)? };
        if is_running {
            findings.push(format!(
                "a node is running on {}; if its cluster has a quorum, use `distkv backup` instead",
                path.display()
            ));
        }
        lock.iter().try_for_each(Directory::check_restored)?;
        Ok(Survivor { is_running, _lock: lock, ..Survivor::read(path, findings)? })
    }

    /// As [`open`](Survivor::open), for a directory that the caller has locked.
    pub(super) fn read(path: &Path, findings: &mut Vec<String>) -> Result<Survivor> {
        if !path.join(LOG).exists() && !path.join(STATE).exists() {
            let message =
                "the directory holds no distkv data; name the data directory of a stopped node";
            return Err(Error::invalid_argument(message).with("data_dir", path.display()));
        }
        let identity = tolerate(Identity::load(path), path, findings)?.flatten();
        let wal = tolerate(wal::inspect(&path.join(LOG)), path, findings)?;
        findings.extend(wal.iter().flat_map(|wal| &wal.damage).take(10).map(Error::to_string));
        let mut tags =
            BTreeSet::from_iter(wal.iter().flat_map(|wal| &wal.groups).map(|log| log.tag));
        let state = RocksEngine::open_read_only(&path.join(STATE)).map(|engine| engine.view());
        let state = tolerate(state, path, findings)?.map_or_else(empty, Ok)?;
        let mut partitions = Vec::new();
        for (group, _) in
            tolerate(keys::replicas(state.as_ref()), path, findings)?.unwrap_or_default()
        {
            let stored = tolerate(verify::stored(state.as_ref(), group), path, findings)?.flatten();
            if let (GroupId::Partition(id), Some(_)) =
                (group, stored.as_ref().and_then(|stored| stored.applied))
            {
                partitions.push(id);
            }
            tags.extend(stored.map(|stored| Tag { group, replica: stored.replica }));
        }
        let mut interrupted = Vec::new();
        for snapshot in tolerate(verify::interrupted(&path.join(SNAPSHOTS)), path, findings)?
            .unwrap_or_default()
        {
            interrupted.extend(tolerate(snapshot, path, findings)?);
        }
        Ok(Survivor {
            layout: Layout::default(),
            path: path.to_owned(),
            cluster: identity
                .and_then(|identity| identity.membership)
                .map(|membership| membership.cluster),
            tags,
            stored: partitions,
            state,
            wal,
            interrupted,
            corruption: tolerate(CorruptReplicas::load(Some(path)), path, findings)?,
            is_running: false,
            _lock: None,
        })
    }

    /// Replays a replica; `None` if it is unusable.
    pub(super) fn replay(&self, tag: Tag, findings: &mut Vec<String>) -> Result<Option<Candidate>> {
        let located = |error: Error| error.with("group", tag.group).with("replica", tag.replica);
        let Some((engine, replayed)) =
            tolerate(self.try_replay(tag).map_err(located), &self.path, findings)?
        else {
            return Ok(None);
        };
        let fully_replayed =
            tolerate(replayed.stopped_by.map(located).map_or(Ok(()), Err), &self.path, findings)?
                .is_some();
        let marked = match (tag.group, &self.corruption) {
            (GroupId::Partition(partition), Some(corruption)) => {
                corruption.get(partition) == Some(tag.replica)
            }
            (_, corruption) => corruption.is_none(),
        };
        let intact = fully_replayed
            && !marked
            && !self.is_running
            && self.wal.as_ref().is_some_and(|wal| wal.damage.is_empty());
        let view = engine.view()?;
        Ok(replayed.position.map(|position| Candidate {
            position,
            view,
            voters: replayed.voters,
            intact,
        }))
    }

    fn try_replay(&self, tag: Tag) -> Result<(Arc<dyn Engine>, offline::Replayed)> {
        let stored = verify::stored(self.state.as_ref(), tag.group)?
            .filter(|stored| stored.replica == tag.replica);
        let applied = stored.as_ref().and_then(|stored| stored.applied);
        if self
            .interrupted
            .iter()
            .any(|snapshot| snapshot.is_of(tag) && applied < snapshot.position)
        {
            let message = "the replica was installing a snapshot; to use it, start and stop its node once, and salvage again";
            return Err(Error::new(Kind::Unavailable, message));
        }
        // A new replica has only its log until the engine is flushed.
        let base = if stored.is_some() { self.state.clone() } else { empty()? };
        let engine: Arc<dyn Engine> = Arc::new(ScratchEngine::new(base));
        let mut machine = match tag.group {
            GroupId::Metadata => metadata::state_machine(engine.clone()),
            GroupId::Partition(id) => {
                partition::state_machine(id, self.layout.limit_doublings(id), engine.clone())
            }
        };
        let replayed = offline::replay(self.wal.as_ref(), tag, engine.as_ref(), machine.as_mut())?;
        Ok((engine, replayed))
    }
}
