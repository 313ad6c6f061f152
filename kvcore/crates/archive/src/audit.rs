//! Reads the manifest of a state, and checks that the archive has all its objects, quickly enough for a cluster that is stopping.

use futures::{StreamExt, TryStreamExt, stream};
use kvcore_types::Result;

use super::Archive;
use super::manifest::{Index, Manifest};
use super::objects::{Cut, Id, PARTS, Part, RECORDS};

/// Indexes that are read at once, and listings.
const CONCURRENCY: usize = 16;
/// The objects of about this many records fill a page of a listing.
const LISTED_RECORDS: u64 = if cfg!(test) { 4 } else { 1000 };

impl Archive {
    /// The manifest of a record, with the parts of all its runs.
    pub(super) async fn manifest(&self, cut: &Cut) -> Result<Manifest> {
        if let Some(link) = &cut.link {
            return self.read_chain(cut, link.base).await;
        }
        let mut manifest = cut.manifest.clone().unwrap_or_default();
        let indexes = Vec::from_iter(manifest.runs().filter_map(|run| run.index.clone()));
        let read = stream::iter(indexes).map(|index| self.read_index(index));
        let listed: Vec<Vec<Part>> = read.buffered(CONCURRENCY).try_collect().await?;
        for (run, parts) in manifest.runs_mut().filter(|run| run.index.is_some()).zip(listed) {
            run.parts = parts;
        }
        Ok(manifest)
    }

    async fn read_index(&self, index: Index) -> Result<Vec<Part>> {
        let object = format!("{PARTS}/{}", index.name);
        match self.read::<Vec<Part>>(&object).await? {
            Some(parts) if parts.iter().all(Part::is_valid) => Ok(parts),
            Some(_) => Err(self.damaged(&object, "is invalid")),
            None => Err(self.damaged(&object, "is missing")),
        }
    }

    /// Checks that the objects of a manifest exist, and have the right sizes. The indexes of a chain are its records.
    pub(super) async fn check_complete(&self, manifest: &Manifest, is_chained: bool) -> Result<()> {
        let parts = manifest.runs().flat_map(|run| &run.parts);
        let mut parts = Vec::from_iter(parts.map(|part| (part.name.as_str(), part.bytes)));
        let indexes = manifest.runs().filter_map(|run| run.index.as_ref());
        let mut indexes = Vec::from_iter(indexes.map(|index| (index.name.as_str(), index.bytes)));
        if !is_chained {
            parts.append(&mut indexes);
        }
        tokio::try_join!(self.check_sizes(RECORDS, indexes), self.check_sizes(PARTS, parts))?;
        Ok(())
    }

    /// As [`check_complete`](Archive::check_complete), but reads the record and the indexes again, and so finds a corrupt one.
    pub(super) async fn check_intact(&self, record: Id) -> Result<()> {
        let cut = self.cut(record).await?;
        self.check_complete(&self.manifest(&cut).await?, cut.link.is_some()).await
    }

    /// A base may be months older than the increments, so the objects between them are not listed.
    async fn check_sizes(&self, folder: &str, mut objects: Vec<(&str, u64)>) -> Result<()> {
        objects.sort_unstable();
        let are_close = |one: &(&str, u64), next: &(&str, u64)| {
            Id::of_object(one.0).zip(Id::of_object(next.0)).is_some_and(|(one, next)| {
                one.epoch == next.epoch && next.sequence - one.sequence <= LISTED_RECORDS
            })
        };
        let checks = objects.chunk_by(are_close).map(|range| self.check_range(folder, range));
        stream::iter(Vec::from_iter(checks)).buffered(CONCURRENCY).try_collect().await
    }

    /// Checks objects that are sorted by name, with one listing.
    async fn check_range(&self, folder: &str, objects: &[(&str, u64)]) -> Result<()> {
        let Some(((first, _), (last, _))) = objects.first().zip(objects.last()) else {
            return Ok(());
        };
        let before = first.get(..first.len().saturating_sub(1)).unwrap_or_default();
        let sizes = self.sizes(folder, before, last).await?;
        for &(name, bytes) in objects {
            let cause = match sizes.get(name) {
                Some(found) if *found == bytes => continue,
                Some(_) => "has the wrong size",
                None => "is missing",
            };
            return Err(self.damaged(&format!("{folder}/{name}"), cause));
        }
        Ok(())
    }
}
