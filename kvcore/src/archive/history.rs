//! Finds the earlier states of an archive, and deletes those that are too old.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};

use super::objects::{Cut, HEARTBEATS, Id, PARTS, Point, RECORDS, Record, epoch_name};
use super::{Archive, show_time};
use crate::types::{Error, Kind, Result};

/// Records that are read at once.
const CONCURRENCY: usize = 16;

impl Archive {
    /// The last record that was taken by a time, and otherwise the time of the first, if there is one. Records that
    /// cannot be read count as later ones, so that the states before them can still be restored.
    async fn search(&self, time_ms: u64) -> Result<std::result::Result<Cut, Option<u64>>> {
        let names = self.list(RECORDS, "").await?;
        let ids = Vec::from_iter(names.iter().filter_map(|name| Id::parse(name)));
        let (mut low, mut high, mut next_ms) = (0, ids.len(), None);
        while let Some((middle, id)) = ids.iter().enumerate().take(high).nth((low + high) / 2) {
            let taken_ms = match self.record(*id).await {
                Ok(Record::Cut(cut)) => Some(cut.taken_ms),
                Ok(Record::Closed { time_ms }) => Some(time_ms),
                Err(error) if error.kind() == Kind::Corruption => None,
                Err(error) => return Err(error),
            };
            match taken_ms.is_some_and(|taken_ms| taken_ms <= time_ms) {
                true => low = middle + 1,
                false => (high, next_ms) = (middle, taken_ms),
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

    /// Checks that the objects of a state exist.
    pub(super) async fn check_complete(&self, last: Id) -> Result<()> {
        let chain = self.chain(last).await?;
        let base = chain.first().map_or(last, |cut| cut.point.record);
        let listed = BTreeSet::from_iter(self.list(PARTS, &base.name()).await?);
        match chain.iter().flat_map(|cut| &cut.parts).find(|part| !listed.contains(&part.name)) {
            Some(part) => Err(self.damaged(&format!("{PARTS}/{}", part.name), "is missing")),
            None => Ok(()),
        }
    }

    /// Deletes what only the states before a time need. Claims stay, so that no epoch is claimed twice.
    pub(crate) async fn prune(&self, time_ms: u64) -> Result<()> {
        let Ok(cut) = self.search(time_ms).await? else { return Ok(()) };
        let base = Id { sequence: cut.base, ..cut.point.record };
        // Records first, so that none is left without its parts.
        for (folder, first) in
            [(RECORDS, base.name()), (PARTS, base.name()), (HEARTBEATS, epoch_name(base.epoch))]
        {
            let mut names = self.list(folder, "").await?;
            let is_ours = |name: &str| {
                name.get(..first.len()).is_some_and(|it| {
                    Id::parse(it).is_some() || super::objects::parse_number(it).is_some()
                })
            };
            names.retain(|name| *name < first && is_ours(name));
            self.delete(folder, &names).await?;
        }
        Ok(())
    }
}
