//! Finds the earlier states of an archive, and deletes those that are too old.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use kvcore_types::{Error, Kind, Result};

use super::audit::base_of;
use super::objects::{Cut, HEARTBEATS, Id, PARTS, Point, RECORDS, Record, epoch_name};
use super::{Archive, show_time};

/// Records that are read at once.
const CONCURRENCY: usize = 16;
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

    /// The base of a record, and the increments up to it.
    pub(super) async fn chain(&self, last: Id) -> Result<Vec<Cut>> {
        let end = self.cut(last).await?;
        let ids = (end.base..last.sequence).map(|sequence| Id { sequence, ..last });
        let mut chain: Vec<Cut> =
            stream::iter(ids).map(|id| self.cut(id)).buffered(CONCURRENCY).try_collect().await?;
        let fits = |cut: &Cut| {
            (cut.base, &cut.header.cluster) == (end.base, &end.header.cluster)
                && cut.point.positions.keys().eq(end.point.positions.keys())
        };
        if let Some(stranger) = chain.iter().find(|cut| !fits(cut)) {
            return Err(self.damaged(
                &stranger.point.record.object(),
                "does not belong to the records after it",
            ));
        }
        chain.push(end);
        Ok(chain)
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
            // The state at that time must stay restorable, and it needs all records from its base on.
            self.delete_before(base_of(&cut)).await?;
        }
        self.delete_checks().await
    }

    async fn delete_before(&self, base: Id) -> Result<()> {
        // Records first, so that none is left without its parts.
        for (folder, first) in
            [(RECORDS, base.name()), (PARTS, base.name()), (HEARTBEATS, epoch_name(base.epoch))]
        {
            let mut names = self.list(folder, "").await?;
            let is_ours = |name: &str| {
                name.get(..first.len()).is_some_and(|start| {
                    Id::parse(start).is_some() || super::objects::parse_number(start).is_some()
                })
            };
            names.retain(|name| *name < first && is_ours(name));
            self.delete(folder, &names).await?;
        }
        Ok(())
    }
}
