//! Read-only inspection and verification of a stopped node's data directory.

use std::path::{Path, PathBuf};

use kvcore_raft::verify::{self, Interrupted};
use kvcore_state::metadata::{self, Change};
use kvcore_state::partition;
use kvcore_storage::engine::{Family, RocksEngine, StoppedEngine, View, keys};
use kvcore_storage::wal::{self, GroupLog, Position, Tag};
use kvcore_types::{Error, GroupId, Kind, Result};
use serde::Serialize;

use super::corruption::{self, MARKER_DIR};
use super::directory::{Directory, check_collisions};
use super::identity::Identity;
use super::layout::{LOG, SNAPSHOTS, STATE};

/// The contents of a data directory, as reported by [`inspect`].
#[derive(Debug, Default, Serialize)]
pub struct Inspection {
    /// The directory.
    pub directory: PathBuf,
    /// The node's id, in hexadecimal.
    pub node: Option<String>,
    /// The cluster's id, if the node has joined one.
    pub cluster: Option<String>,
    /// The log's files.
    pub log: LogFiles,
    /// The state's files.
    pub state: StateFiles,
    /// The stored replicas, partitions first.
    pub replicas: Vec<StoredReplica>,
    /// Interrupted snapshot installations. The next start resumes them.
    pub interrupted: Vec<String>,
    /// Replicas that were marked corrupt while the node ran and are not replaced yet.
    pub damaged: Vec<String>,
    /// One sentence per problem found; empty for a healthy directory.
    pub findings: Vec<String>,
}

/// The files of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LogFiles {
    /// Segments.
    pub segments: usize,
    /// Their bytes.
    pub bytes: u64,
    /// Spare files, to be used as segments.
    pub spares: usize,
    /// Their bytes.
    pub spare_bytes: u64,
    /// Batches in the segments.
    pub batches: u64,
    /// Whether the log has an end marker. Without one, a last batch corrupted by a power failure
    /// cannot be distinguished from one that was never acknowledged.
    pub stamped: bool,
}

/// The files of the storage engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StateFiles {
    /// The number of data and metadata files.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// The stored log and state of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StoredReplica {
    /// The group, `metadata` or `partition N`.
    pub group: String,
    /// The replica's id.
    pub replica: u64,
    /// The newest term that it knows of.
    pub term: Option<u64>,
    /// The last purged log index.
    pub purged: Option<u64>,
    /// The index of the first entry in its log.
    pub first: Option<u64>,
    /// The index of the last one.
    pub last: Option<u64>,
    /// The last recorded commit index. The actual one may be higher.
    pub committed: Option<u64>,
    /// The applied index of its state on disk.
    pub applied: Option<u64>,
    /// Entries in its log.
    pub entries: u64,
    /// Bytes of its log.
    pub log_bytes: u64,
    /// Keys in its state.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Its revision counter.
    pub revision: u64,
    /// Client sessions in its state.
    pub sessions: usize,
}

/// Inspects a stopped node's data directory without changing it. With `thorough`, reads and decodes
/// all data.
///
/// # Errors
/// `InvalidArgument` if the directory is missing or in use, `NotFound` if no node has used it,
/// `Unsupported` if a newer version wrote it, or `Internal`. Corruption is reported in the
/// findings, not as an error.
pub fn inspect(dir: &Path, thorough: bool) -> Result<Inspection> {
    let lock = Directory::lock_read_only(dir)?;
    lock.iter().try_for_each(Directory::check_restored)?;
    let mut inspection = Inspection { directory: dir.to_owned(), ..Inspection::default() };
    let metadata = inspection.identity(dir)?;
    let log = inspection.log(&dir.join(LOG), thorough)?;
    let state = inspection.open_state(&dir.join(STATE))?;
    let interrupted = inspection.snapshots(&dir.join(SNAPSHOTS))?;
    if let Some(state) = &state {
        inspection.state(state, &log, &interrupted, thorough)?;
    }
    inspection.logs_without_state(&log, &interrupted);
    inspection.check_metadata(metadata);
    inspection.corruption_markers(&dir.join(MARKER_DIR))?;
    let metadata_last = |replica: &StoredReplica| {
        let number = replica.group.rsplit(' ').next().and_then(|number| number.parse::<u32>().ok());
        (number.unwrap_or(u32::MAX), replica.replica)
    };
    inspection.replicas.sort_by_key(metadata_last);
    Ok(inspection)
}

impl Inspection {
    fn finding(&mut self, error: &Error) {
        self.findings.push(error.to_string());
    }

    /// Turns an error into a finding, except `Unsupported`: data from a newer version cannot be checked.
    fn ok_or_finding<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        match read {
            Ok(read) => Ok(Some(read)),
            Err(error) if error.kind() == Kind::Unsupported => Err(error),
            Err(error) => {
                self.finding(&error);
                Ok(None)
            }
        }
    }

    /// Reads the identity, and returns the metadata replica's id if the node is a member.
    fn identity(&mut self, dir: &Path) -> Result<Option<u64>> {
        let Some(identity) = self.ok_or_finding(Identity::load(dir))? else { return Ok(None) };
        let Some(identity) = identity else {
            if dir.join(LOG).exists() || dir.join(STATE).exists() {
                self.finding(&Error::new(
                    Kind::Corruption,
                    "the directory has lost its identity file",
                ));
                return Ok(None);
            }
            return Err(Error::new(Kind::NotFound, "no node has ever used this directory")
                .with("directory", dir.display()));
        };
        self.node = Some(identity.node.to_string());
        self.ok_or_finding(check_collisions(dir))?;
        let Some(membership) = identity.membership else { return Ok(None) };
        self.cluster = Some(membership.cluster.to_string());
        for part in [LOG, STATE] {
            if !super::directory::is_directory(&dir.join(part))? {
                let lost = Error::new(Kind::Corruption, "a required subdirectory is missing");
                self.finding(&lost.with("missing", dir.join(part).display()));
            }
        }
        if matches!(wal::is_established(&dir.join(LOG)), Ok(false)) {
            self.finding(
                &Error::new(Kind::Corruption, "the log has no segment")
                    .with("empty", dir.join(LOG).display()),
            );
        }

        Ok(Some(membership.metadata.0))
    }

    fn log(&mut self, dir: &Path, thorough: bool) -> Result<Vec<GroupLog>> {
        if !dir.is_dir() {
            return Ok(Vec::new());
        }
        let Some(log) = self.ok_or_finding(wal::inspect(dir))? else { return Ok(Vec::new()) };
        self.log = LogFiles {
            segments: log.segments,
            bytes: log.bytes,
            spares: log.spares,
            spare_bytes: log.spare_bytes,
            batches: log.batches,
            stamped: log.end != wal::End::Open,
        };
        for corruption in &log.damage {
            self.finding(corruption);
        }
        if thorough {
            for group in &log.groups {
                let checked = log.for_each(group.tag, |record| {
                    let Some(payload) = verify::payload(record?)? else { return Ok(()) };
                    match group.tag.group {
                        GroupId::Metadata => Change::decode(&payload).map(drop),
                        GroupId::Partition(_) => partition::audit_entry(&payload).map(drop),
                    }
                });
                let checked = checked.map_err(|error| {
                    error.with("group", group.tag.group).with("replica", group.tag.replica)
                });
                self.ok_or_finding(checked)?;
            }
        }
        Ok(log.groups)
    }

    fn open_state(&mut self, dir: &Path) -> Result<Option<StoppedEngine>> {
        if !dir.is_dir() {
            return Ok(None);
        }
        self.ok_or_finding(RocksEngine::open_read_only(dir))
    }

    fn state(
        &mut self,
        state: &StoppedEngine,
        log: &[GroupLog],
        interrupted: &[Interrupted],
        thorough: bool,
    ) -> Result<()> {
        for family in [Family::Data, Family::Meta] {
            if let Some(files) = self.ok_or_finding(state.files(family))? {
                self.state.files += files.count;
                self.state.bytes += files.bytes;
            }
            if thorough {
                self.ok_or_finding(state.check(family))?;
            }
        }
        let view = state.view();
        let Some(stored) = self.ok_or_finding(keys::replicas(view.as_ref()))? else {
            return Ok(());
        };
        for (group, _) in stored {
            let read = self.stored(view.as_ref(), group, log, interrupted);
            self.ok_or_finding(read.map_err(|error| error.with("group", group)))?;
        }
        Ok(())
    }

    /// Inspects a group's state and checks it against its log. It may be partial if a snapshot install is pending.
    fn stored(
        &mut self,
        view: &dyn View,
        group: GroupId,
        logs: &[GroupLog],
        interrupted: &[Interrupted],
    ) -> Result<()> {
        let Some(stored) = verify::stored(view, group)? else { return Ok(()) };
        let log =
            logs.iter().find(|log| log.tag.group == group && log.tag.replica == stored.replica);
        let mut replica = StoredReplica {
            group: group.to_string(),
            replica: stored.replica.0,
            applied: stored.applied.map(|position| position.index),
            ..StoredReplica::default()
        };
        if let Some(log) = log {
            let described = describe(&mut replica, log);
            self.ok_or_finding(described)?;
        }
        let tag = Tag { group, replica: stored.replica };
        if let Some(snapshot) = interrupted.iter().find(|snapshot| snapshot.is_of(tag)) {
            self.replicas.push(replica);
            return check_log_continuity(snapshot.position, log);
        }
        match group {
            GroupId::Metadata => drop(metadata::stored(view)?),
            GroupId::Partition(number) => {
                let tally = partition::audit(view, number);
                if let Some(tally) =
                    self.ok_or_finding(tally.map_err(|e| e.with("group", group)))?
                {
                    replica.keys = tally.keys;
                    replica.bytes = tally.bytes;
                    replica.revision = tally.revision;
                    replica.sessions = tally.sessions;
                }
            }
        }
        self.replicas.push(replica);
        check_log_continuity(stored.applied, log)
            .map_err(|error| error.with("replica", stored.replica))
    }

    /// Adds the replicas that have a log but no state: new ones, and removed ones that await deletion.
    fn logs_without_state(&mut self, logs: &[GroupLog], interrupted: &[Interrupted]) {
        // A removed replica's state is deleted before its log, but that never empties the engine.
        let empty = self.replicas.is_empty() && self.findings.is_empty();
        for log in logs {
            if empty
                && !interrupted.iter().any(|snapshot| snapshot.is_of(log.tag))
                && let Err(error) = check_log_continuity(None, Some(log))
            {
                self.finding(&error.with("group", log.tag.group));
            }
            let group = log.tag.group.to_string();
            let id = log.tag.replica.0;
            if self.replicas.iter().any(|known| known.group == group && known.replica == id) {
                continue;
            }
            let mut replica = StoredReplica { group, replica: id, ..StoredReplica::default() };
            if let Err(error) = describe(&mut replica, log) {
                self.finding(&error);
            }
            self.replicas.push(replica);
        }
    }

    fn check_metadata(&mut self, expected: Option<u64>) {
        let metadata = GroupId::Metadata.to_string();
        let found = self.replicas.iter().find(|replica| replica.group == metadata);
        let found = found.map(|replica| replica.replica);
        if let (Some(expected), Some(found)) = (expected, found)
            && expected != found
        {
            let other = "the metadata replica id in the state does not match the identity file";
            self.finding(
                &Error::new(Kind::Corruption, other)
                    .with("expected", expected)
                    .with("found", found),
            );
        }
    }

    fn snapshots(&mut self, dir: &Path) -> Result<Vec<Interrupted>> {
        let mut valid = Vec::new();
        for interrupted in verify::interrupted(dir)? {
            if let Some(interrupted) = self.ok_or_finding(interrupted)? {
                self.interrupted.push(format!(
                    "{}: {} files, {} bytes, up to index {}",
                    interrupted.folder.display(),
                    interrupted.runs,
                    interrupted.bytes,
                    interrupted.position.map_or(0, |position| position.index)
                ));
                valid.push(interrupted);
            }
        }
        Ok(valid)
    }

    fn corruption_markers(&mut self, dir: &Path) -> Result<()> {
        if !dir.is_dir() {
            return Ok(());
        }
        let Some(corrupt) = self.ok_or_finding(corruption::read(dir))? else { return Ok(()) };
        for (partition, replica) in corrupt {
            self.damaged.push(format!("partition {partition} replica {replica}"));
        }
        Ok(())
    }
}

/// Fills in the fields that come from the log.
fn describe(replica: &mut StoredReplica, log: &GroupLog) -> Result<()> {
    let index = |position: &Position| position.index;
    replica.purged = log.purged.as_ref().map(index);
    replica.first = log.first.as_ref().map(index);
    replica.last = log.last.as_ref().map(index);
    replica.entries = log.entries;
    replica.log_bytes = log.live_bytes;
    let vote = log.vote.as_deref().map(verify::vote).transpose();
    let committed = log.committed.as_deref().map(verify::committed).transpose();
    let at = |error: Error| error.with("group", log.tag.group).with("replica", log.tag.replica);
    replica.term = vote.map_err(at)?.map(|vote| vote.term);
    replica.committed = committed.map_err(at)?.as_ref().map(index);
    Ok(())
}

/// Checks that no entry after the applied index has been purged, which would be data loss.
fn check_log_continuity(applied: Option<Position>, log: Option<&GroupLog>) -> Result<()> {
    let Some(log) =
        log.filter(|log| log.last.is_some() || log.vote.is_some() || log.purged.is_some())
    else {
        return match applied {
            None => Ok(()),
            Some(_) => Err(Error::new(Kind::Corruption, "the replica has a state but no log")),
        };
    };
    let applied = applied.map_or(0, |position| position.index);
    match log.purged {
        Some(purged) if purged.index > applied => {
            Err(Error::new(Kind::Corruption, "applied index is behind the last purged log index")
                .with("purged", purged.index)
                .with("applied", applied))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::ReplicaId;

    use super::*;

    #[test]
    fn a_log_purged_beyond_the_applied_index_is_detected() {
        let at = |index| Some(Position { term: 1, index });
        let tag = wal::Tag { group: GroupId::Metadata, replica: ReplicaId(1) };
        let log = |purged| GroupLog {
            tag,
            purged,
            first: None,
            last: purged,
            entries: 0,
            live_bytes: 0,
            vote: None,
            committed: None,
        };
        check_log_continuity(at(5), Some(&log(at(5)))).unwrap();
        check_log_continuity(at(5), Some(&log(at(3)))).unwrap();
        check_log_continuity(None, Some(&log(None))).unwrap();
        check_log_continuity(None, None).unwrap();
        for (applied, log) in [(at(5), Some(log(at(6)))), (None, Some(log(at(1)))), (at(5), None)] {
            let error = check_log_continuity(applied, log.as_ref()).unwrap_err();
            assert_eq!(error.kind(), Kind::Corruption);
        }
    }
}
