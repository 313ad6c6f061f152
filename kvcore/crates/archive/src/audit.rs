//! Checks that an archive has all objects of a state, quickly enough for a cluster that is stopping.
//!
//! Records never change. So a process remembers which parts they name, and the check needs only two listings.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use kvcore_types::Result;
use parking_lot::Mutex;

use super::Archive;
use super::objects::{Cut, Id, PARTS, Part, RECORDS, Record};

/// Records that are read at once.
const CONCURRENCY: usize = 32;

/// What the check needs of a record.
struct Outline {
    /// The size of the record's object.
    bytes: u64,
    base: Id,
    parts: Vec<Part>,
}

/// The records of the latest base that this process has written or checked.
#[derive(Default)]
pub(super) struct Outlines(Mutex<BTreeMap<Id, Arc<Outline>>>);

impl Outlines {
    /// Remembers an object that this process has created, if it is a record.
    pub(super) fn note_created(&self, object: &str, bytes: &[u8]) {
        let json = bytes.splitn(2, |byte| *byte == b'\n').nth(1);
        if let Some(json) = json.filter(|_| object.starts_with(RECORDS))
            && let Ok(Record::Cut(cut)) = serde_json::from_slice::<Record>(json)
        {
            self.insert(*cut, bytes.len() as u64);
        }
    }

    fn insert(&self, cut: Cut, bytes: u64) -> Arc<Outline> {
        let base = base_of(&cut);
        let outline = Arc::new(Outline { bytes, base, parts: cut.parts });
        let mut known = self.0.lock();
        *known = known.split_off(&base);
        known.insert(cut.point.record, outline.clone());
        outline
    }

    fn get(&self, id: Id) -> Option<Arc<Outline>> {
        self.0.lock().get(&id).cloned()
    }
}

/// The record of a cut's base.
pub(super) fn base_of(cut: &Cut) -> Id {
    Id { sequence: cut.base, ..cut.point.record }
}

impl Archive {
    /// Checks that the objects of a state exist, and have the right sizes. It reads only the records that this value
    /// and its clones have neither written nor checked before.
    pub(super) async fn check_complete(&self, last: Id) -> Result<()> {
        let base = match self.outlines.get(last) {
            Some(outline) => outline.base,
            None => base_of(&self.cut(last).await?),
        };
        let before_base = Id { sequence: base.sequence.saturating_sub(1), ..base }.name();
        let base_name = base.name();
        let (records, parts) =
            tokio::try_join!(self.sizes(RECORDS, &before_base), self.sizes(PARTS, &base_name))?;
        let ids = (base.sequence..=last.sequence).map(|sequence| Id { sequence, ..last });
        let outlines: Vec<Arc<Outline>> = stream::iter(ids)
            .map(|id| self.outline(id, base, records.get(&id.name()).copied()))
            .buffered(CONCURRENCY)
            .try_collect()
            .await?;
        for part in outlines.iter().flat_map(|outline| &outline.parts) {
            let cause = match parts.get(&part.name) {
                Some(bytes) if *bytes == part.bytes => continue,
                Some(_) => "has the wrong size",
                None => "is missing",
            };
            return Err(self.damaged(&format!("{PARTS}/{}", part.name), cause));
        }
        Ok(())
    }

    /// As [`check_complete`](Archive::check_complete), but reads all records again, and so finds any corrupt one.
    pub(super) async fn check_intact(&self, last: Id) -> Result<()> {
        self.chain(last).await?;
        self.check_complete(last).await
    }

    /// Reads a record, unless it is known and `listed` with the same size.
    async fn outline(&self, id: Id, base: Id, listed: Option<u64>) -> Result<Arc<Outline>> {
        let bytes = listed.ok_or_else(|| self.damaged(&id.object(), "is missing"))?;
        let outline = match self.outlines.get(id).filter(|known| known.bytes == bytes) {
            Some(known) => known,
            None => self.outlines.insert(self.cut(id).await?, bytes),
        };
        if outline.base != base {
            return Err(self.damaged(&id.object(), "does not belong to the records after it"));
        }
        Ok(outline)
    }
}
