//! Makes a backup from the data directories that survived a lost quorum, and reports what it may lack.
//!
//! Each group comes from its most advanced readable replica. The groups may reflect different points in time.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use kvcore_archive::backup::{BackupInfo, Destination, Header, Progress, Writer};
use kvcore_state::metadata::{self, State};
use kvcore_state::partition::{self, Export, Summary};
use kvcore_storage::engine::View;
use kvcore_types::config::ClusterConfig;
use kvcore_types::transaction::AttemptId;
use kvcore_types::{Error, GroupId, Kind, Layout, PartitionId, Result, limits};
use serde::Serialize;

use super::leaves;
use super::readable::readable_part;
use super::survivor::{Survivor, tolerate};
use crate::storage::directory::TLS_REQUIRED;

/// How much of a group has survived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Survival {
    /// A quorum of its replicas survived: no acknowledged write is missing.
    Complete,
    /// Less than a quorum survived: the last acknowledged writes may be missing.
    MayLackWrites,
    /// Only a part of one replica can be read. The findings identify it.
    Partial,
    /// No readable replica.
    Missing,
}

/// The salvage result for a partition or the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SalvagedGroup {
    /// `metadata` or `partition N`.
    pub group: String,
    /// How much of it has survived.
    pub survival: Survival,
    /// The directory with the chosen replica.
    pub directory: Option<String>,
    /// That replica's last log index.
    pub index: u64,
    /// Its keys, including those that a backup omits.
    pub keys: u64,
}

/// A transaction of which the backup may hold only a part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DoubtfulTransaction {
    /// The partition that may lack its writes.
    pub partition: u16,
    /// The keys of those writes, with non-ASCII bytes escaped. Empty if they are unknown.
    pub keys: Vec<String>,
}

/// The contents and possible losses of a salvaged backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SalvageReport {
    /// The cluster's id.
    pub cluster: String,
    /// The metadata, which holds users and roles, and then each partition.
    pub groups: Vec<SalvagedGroup>,
    /// The transactions that may be applied in part. One that was finished on all survivors cannot be listed.
    pub transactions: Vec<DoubtfulTransaction>,
    /// One sentence per read failure.
    pub findings: Vec<String>,
}

/// A cluster's surviving data directories, locked and read. Their files are never changed.
pub struct Salvage {
    report: SalvageReport,
    header: Header,
    exports: Vec<Export>,
    _survivors: Vec<Survivor>,
}

impl Salvage {
    #[doc(hidden)]
    pub fn open(dirs: &[PathBuf], now_ms: u64) -> Result<Salvage> {
        let mut report = SalvageReport::default();
        let mut survivors = dirs
            .iter()
            .map(|dir| Survivor::open(dir, &mut report.findings))
            .collect::<Result<Vec<_>>>()?;
        let mut clusters =
            survivors.iter().filter_map(|survivor| Some((survivor.cluster?, &survivor.path)));
        let first = clusters.next();
        if let Some(((ours, one), (_, other))) =
            first.and_then(|first| Some(first).zip(clusters.find(|other| other.0 != first.0)))
        {
            return Err(Error::new(
                Kind::WrongCluster,
                "the directories belong to different clusters; name those of one",
            )
            .with("cluster", ours)
            .with("data_dir", one.display())
            .with("other", other.display()));
        }
        let read = |view: Arc<dyn View>| Ok((metadata::stored(view.as_ref())?, 0));
        let state: State =
            report.choose(&survivors, GroupId::Metadata, &read, None)?.unwrap_or_default();
        let settings = if state.is_bootstrapped() {
            state.current_config()
        } else {
            report.guess_settings(&survivors)
        };
        report.cluster = first.map_or(state.cluster, |first| first.0).to_string();

        let mut exports = Vec::new();
        let mut summaries = Vec::new();
        let known = if state.is_bootstrapped() {
            state.table.layout.clone()
        } else {
            Layout::new(settings.partitions)
        };
        survivors.iter_mut().for_each(|survivor| survivor.layout = known.clone());
        let layout = leaves::layout(known, &survivors);
        let surviving = leaves::surviving(&survivors);
        let choose = |report: &mut SalvageReport, id: PartitionId| {
            let read = |view: Arc<dyn View>| {
                let keys = partition::audit(view.as_ref(), id)?.keys;
                let export = Export::stopped(id, view, now_ms)?;
                Ok(((export.summary()?, export), keys))
            };
            // Reads only what a backup needs.
            let partial = |view: Arc<dyn View>| {
                let export = Export::stopped(id, view, now_ms)?;
                let mut keys = 0;
                let mut start = Some(bytes::Bytes::new());
                while let Some(key) = start {
                    let (block, next) = export.block(&key)?;
                    keys += block.totals.keys + block.totals.omitted;
                    start = next;
                }
                Ok(((export.summary()?, export), keys))
            };
            report.choose(&survivors, GroupId::Partition(id), &read, Some(&partial))
        };
        for leaf in layout.leaves() {
            let mut found = choose(&mut report, leaf)?;
            // A survivor that had not finished the split has the leaf's keys in an ancestor.
            for ancestor in
                layout.ancestry(leaf).skip(1).filter(|ancestor| surviving.contains(ancestor))
            {
                if found.is_none()
                    && let Some((summary, export)) =
                        report.substitute_ancestor(&choose, ancestor)?
                {
                    found = Some((summary, export.restricted(layout.tokens(leaf))));
                }
            }
            if let Some((summary, export)) = found {
                summaries.push(summary);
                exports.push(export);
            }
        }
        if exports.is_empty() {
            let message = "no partition can be read from these directories; add other survivors, or restore a backup";
            return Err(
                Error::new(Kind::Corruption, message).with("findings", report.findings.join("; "))
            );
        }
        let commits = partition::commits(&summaries);
        for (export, summary) in exports.iter().zip(&summaries) {
            report.add_in_doubt_transactions(export, summary, &summaries, &commits)?;
        }
        let commits = Vec::from_iter(commits);
        // The metadata may be older than a partition.
        let mut rules = state.key_groups.rules.clone();
        for export in &exports {
            rules = std::cmp::max_by_key(rules, export.rules()?, |rules| rules.version());
        }
        let header = Header {
            rules: rules.clone(),
            cluster: report.cluster.clone(),
            cluster_name: None,
            created_ms: now_ms,
            settings,
            revision: summaries.iter().map(|summary| summary.revision).max().unwrap_or(0),
            salvaged: true,
            auto_split: state.scaling().auto_split,
            auto_partitions: state.scale.auto_partitions,
            tls: dirs.iter().any(|dir| dir.join(TLS_REQUIRED).exists()),
            access: state.policy.changes(),
            runtime_settings: state.runtime_settings(),
            with_locks: false,
        };
        let exports = exports
            .into_iter()
            .map(|export| export.with_rules(rules.clone()).resolved(&commits))
            .collect::<Result<_>>()?;
        Ok(Salvage { report, header, exports, _survivors: survivors })
    }

    /// The contents and possible losses of the backup.
    pub fn report(&self) -> &SalvageReport {
        &self.report
    }

    /// Writes the backup. Blocks.
    ///
    /// # Errors
    /// `InvalidArgument` for an unusable destination, `StorageFull`, `Corruption`, `Internal`.
    pub fn write(
        &self,
        destination: Destination,
        progress: &dyn Fn(Progress),
    ) -> Result<BackupInfo> {
        let mut writer = Writer::open(destination)?;
        writer.begin(self.header.clone())?;
        let all = self.exports.len() as u64;
        let roots = u64::from(self.header.settings.partitions);
        for (done, export) in (0..).zip(&self.exports) {
            let mut start = Some(bytes::Bytes::new());
            while let Some(key) = start {
                let (block, next) = export.block(&key)?;
                writer.block(&block)?;
                progress(writer.progress((done + u64::from(next.is_none())) * roots / all));
                start = next;
            }
        }
        writer.finish()
    }
}

/// Reads a replica completely. Returns the extracted data and the number of keys.
type Check<'a, T> = &'a dyn Fn(Arc<dyn View>) -> Result<(T, u64)>;

impl SalvageReport {
    /// Finds the most advanced readable replica of a group, and adds the group to the report. If none passes
    /// `check`, it tries `partial` on the readable part of the most advanced one.
    fn choose<T>(
        &mut self,
        survivors: &[Survivor],
        group: GroupId,
        check: Check<'_, T>,
        partial: Option<Check<'_, T>>,
    ) -> Result<Option<T>> {
        let mut candidates = Vec::new();
        for survivor in survivors {
            for tag in survivor.tags.iter().filter(|tag| tag.group == group) {
                candidates.extend(
                    survivor
                        .replay(*tag, &mut self.findings)?
                        .map(|replayed| (replayed, tag.replica, &survivor.path)),
                );
            }
        }
        candidates.sort_by_key(|(candidate, ..)| (candidate.position, candidate.intact));
        let mut entry = SalvagedGroup {
            group: group.to_string(),
            survival: Survival::Missing,
            directory: None,
            index: 0,
            keys: 0,
        };
        let mut found = None;
        for (rank, (best, _, path)) in candidates.iter().enumerate().rev() {
            let checked = check(best.view.clone()).map_err(|error| error.with("group", group));
            let Some(read) = tolerate(checked, path, &mut self.findings)? else { continue };
            // A committed entry is on a replica of every quorum, and so on the most advanced of them.
            let intact = candidates.iter().take(rank + 1).filter(|candidate| candidate.0.intact);
            let intact = BTreeSet::from_iter(intact.map(|candidate| candidate.1.0));
            let quorum =
                |voters: &BTreeSet<u64>| voters.intersection(&intact).count() * 2 > voters.len();
            let complete = !best.voters.is_empty() && best.voters.iter().all(quorum);
            found = Some((
                read,
                best,
                path,
                if complete { Survival::Complete } else { Survival::MayLackWrites },
            ));
            break;
        }
        if let (None, Some(partial), Some((best, _, path))) = (&found, partial, candidates.last()) {
            let read =
                readable_part(best.view.clone(), group, &mut self.findings).and_then(partial);
            found = tolerate(read, path, &mut self.findings)?
                .map(|read| (read, best, path, Survival::Partial));
        }
        let found = found.map(|((read, keys), best, path, survival)| {
            entry.survival = survival;
            entry.keys = keys;
            entry.directory = Some(path.display().to_string());
            entry.index = best.position.index;
            read
        });
        self.groups.push(entry);
        Ok(found)
    }

    /// Chooses an ancestor in place of the missing leaf that was added last.
    fn substitute_ancestor<T>(
        &mut self,
        choose: &dyn Fn(&mut SalvageReport, PartitionId) -> Result<Option<T>>,
        ancestor: PartitionId,
    ) -> Result<Option<T>> {
        let found = choose(self, ancestor)?;
        let used = self.groups.pop().filter(|_| found.is_some());
        if let (Some(used), Some(leaf)) = (used, self.groups.last_mut()) {
            self.findings
                .push(format!("{} is taken from {} before its split", leaf.group, used.group));
            let survival = match used.survival {
                Survival::Complete => Survival::MayLackWrites,
                other => other,
            };
            *leaf = SalvagedGroup { group: leaf.group.clone(), survival, ..used };
        }
        Ok(found)
    }

    fn guess_settings(&mut self, survivors: &[Survivor]) -> ClusterConfig {
        // Overestimating the root count makes every surviving partition a root, so none is omitted.
        let highest = leaves::surviving(survivors).last().map_or(0, |id| id.0);
        let partitions = (highest + 1).next_power_of_two().min(limits::PARTITIONS);
        self.findings.push(format!(
            "the metadata has no cluster settings, so the partition count is assumed to be {partitions}"
        ));
        ClusterConfig { partitions, ..ClusterConfig::default() }
    }

    /// Adds the unfinished transactions of a partition whose other side may be out of date.
    fn add_in_doubt_transactions(
        &mut self,
        export: &Export,
        own: &Summary,
        all: &[Summary],
        commits: &BTreeSet<AttemptId>,
    ) -> Result<()> {
        let complete = |id: PartitionId| {
            let name = GroupId::Partition(id).to_string();
            self.groups
                .iter()
                .any(|entry| entry.group == name && entry.survival == Survival::Complete)
        };
        let mut in_doubt = Vec::new();
        for attempt in &own.prepared {
            // The home partition may have lost its decision, or have deleted it after this partition resolved.
            let aborted = complete(attempt.home) && complete(own.partition);
            if !commits.contains(attempt) && !aborted {
                let mut keys = Vec::new();
                export.staged(*attempt, &mut |write, _| {
                    keys.push(write.key().escape_ascii().to_string())
                })?;
                in_doubt.push(DoubtfulTransaction { partition: own.partition.0, keys });
            }
        }
        for (attempt, participant) in &own.committed {
            // The participant may have lost the staged writes, or the decision may never have been committed.
            let staged = all
                .iter()
                .any(|other| other.partition == *participant && other.prepared.contains(attempt));
            let resolved = complete(*participant) && complete(own.partition);
            if !staged && !resolved {
                in_doubt.push(DoubtfulTransaction { partition: participant.0, keys: Vec::new() });
            }
        }
        self.transactions.extend(in_doubt);
        Ok(())
    }
}
