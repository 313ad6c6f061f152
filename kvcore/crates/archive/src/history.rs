//! Finds the earlier states of an archive, and deletes those that are too old.

use std::collections::BTreeSet;
use std::time::Duration;

use kvcore_types::{Error, Kind, Result};

use super::objects::{Cut, HEARTBEATS, Id, PARTS, Point, RECORDS, Record, parse_number};
use super::{Archive, show_time};

/// How often a search begins, if old records are deleted during it.
const SEARCHES: usize = 3;
/// Lets a deletion that has reached a state's records finish them.
const DELETION_TIME: Duration = Duration::from_secs(1);

impl Archive {
    async fn record_ids(&self) -> Result<Vec<Id>> {
        Ok(self.list(RECORDS, "").await?.iter().filter_map(|name| Id::parse(name)).collect())
    }

    /// The last record that was taken by a time, and otherwise the time of the first, if there is one.
    async fn search(&self, time_ms: u64) -> Result<std::result::Result<Cut, Option<u64>>> {
        let mut ids = self.record_ids().await?;
        for _ in 1..SEARCHES {
            let found = self.search_among(&ids, time_ms).await;
            let may_be_deleted = match &found {
                Ok(found) => matches!(found, Err(None)),
                Err(error) => error.kind() == Kind::Corruption,
            };
            if !may_be_deleted {
                return found;
            }
            let remaining = self.record_ids().await?;
            if remaining.first() == ids.first() {
                return found;
            }
            ids = remaining;
        }
        self.search_among(&ids, time_ms).await
    }

    /// Records that cannot be read count as later ones, so that the states before them can still be restored.
    async fn search_among(
        &self,
        ids: &[Id],
        time_ms: u64,
    ) -> Result<std::result::Result<Cut, Option<u64>>> {
        let mut low = 0;
        let mut high = ids.len();
        let mut next_ms = None;
        while let Some((middle, id)) = ids.iter().enumerate().take(high).nth((low + high) / 2) {
            let taken_ms = match self.record(*id).await {
                Ok(Record::Cut(cut)) => Some(cut.taken_ms),
                Ok(Record::Closed { time_ms }) => Some(time_ms),
                Err(error) if error.kind() == Kind::Corruption => None,
                Err(error) => return Err(error),
            };
            match taken_ms.is_some_and(|taken_ms| taken_ms <= time_ms) {
                true => low = middle + 1,
                false => {
                    high = middle;
                    next_ms = taken_ms;
                }
            }
        }
        for id in ids.iter().take(low).rev() {
            if let Record::Cut(cut) = self.record(*id).await? {
                return Ok(Ok(*cut));
            }
        }
        Ok(Err(next_ms))
    }

    /// The last state before a time, or the latest.
    pub(super) async fn point_at(&self, time_ms: Option<u64>) -> Result<Point> {
        let none = || {
            self.named(Error::invalid_argument(
                "there is no backup or archived state here; check the path or URL",
            ))
        };
        let Some(time_ms) = time_ms else {
            return self.head().await?.and_then(|head| head.point().cloned()).ok_or_else(none);
        };
        match self.search(time_ms).await? {
            Ok(cut) => Ok(cut.point),
            Err(None) => Err(none()),
            Err(Some(earliest)) => {
                let message = "the archive has no state that old; choose a later time";
                let error = self.named(Error::invalid_argument(message));
                Err(error.with("at", show_time(time_ms)).with("earliest", show_time(earliest)))
            }
        }
    }

    /// Whether retention has deleted a state. Unlike damage, it leaves only later records.
    pub(super) async fn has_expired(&self, state: Id) -> Result<bool> {
        let mut ids = self.record_ids().await?;
        if ids.first() <= Some(&state) && ids.last() > Some(&state) {
            tokio::time::sleep(DELETION_TIME).await;
            ids = self.record_ids().await?;
        }
        Ok(ids.first() > Some(&state))
    }

    /// Deletes what only the states before a time need, and what checks have left. Claims stay, so that no epoch is
    /// claimed twice.
    ///
    /// # Errors
    /// `PermissionDenied` if the store refuses deletes, each time until it allows them.
    pub async fn prune(&self, time_ms: u64) -> Result<()> {
        if let Ok(cut) = self.search(time_ms).await? {
            self.delete_before(&cut).await?;
        }
        self.delete_checks().await
    }

    /// Keeps the state of this record restorable. A later one needs only its objects, and newer ones.
    async fn delete_before(&self, cut: &Cut) -> Result<()> {
        let own = cut.point.record;
        let first_record = cut.link.as_ref().map_or(own, |link| Id { sequence: link.base, ..own });
        let uploading = cut.manifest.as_ref().and_then(|manifest| manifest.uploading);
        let first_part = uploading.unwrap_or(first_record).min(first_record);
        // By the names of their runs, which saves reading the indexes.
        let mut used = BTreeSet::new();
        for run in cut.manifest.iter().flat_map(|manifest| manifest.runs()) {
            used.extend(run.parts.iter().map(|part| run_name(&part.name)));
            used.extend(run.index.iter().map(|index| run_name(&index.name)));
        }
        let is_before = |name: &str, first: Id| Id::of_object(name).is_some_and(|id| id < first);
        // Records first, so that none is left without its parts.
        self.delete_if(RECORDS, |name| is_before(name, first_record)).await?;
        self.delete_if(PARTS, |name| is_before(name, first_part) && !used.contains(run_name(name)))
            .await?;
        let is_earlier = |name: &str| parse_number(name).is_some_and(|epoch| epoch < own.epoch);
        self.delete_if(HEARTBEATS, is_earlier).await
    }

    async fn delete_if(&self, folder: &str, is_unused: impl Fn(&str) -> bool) -> Result<()> {
        let mut names = self.list(folder, "").await?;
        names.retain(|name| is_unused(name));
        self.delete(folder, &names).await
    }
}

/// The name of an index, or that of a part without its number.
fn run_name(name: &str) -> &str {
    let end = name.match_indices('-').nth(2).map_or(name.len(), |(at, _)| at);
    name.split_at(end).0
}
