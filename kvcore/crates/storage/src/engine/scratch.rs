//! Changes to a read-only view, kept in memory. Salvage replays logs with it, and backups apply staged writes.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::{Error, Result};
use parking_lot::Mutex;

use super::memtable::{Frozen, Memtable};
use super::overlay::OverlayView;
use super::{Batch, Engine, Family, FamilyRange, Ranges, Run, Runs, View};

/// A view with the puts and deletes of a batch applied.
pub fn overlaid(below: Arc<dyn View>, batch: &Batch) -> Arc<dyn View> {
    let mut changes = Memtable::default();
    changes.apply(batch);
    Arc::new(OverlayView { tables: vec![Arc::new(changes.freeze())], below })
}

/// An engine over a view. It supports reads, views and batches without range deletes.
pub struct ScratchEngine {
    below: Arc<dyn View>,
    tables: Mutex<Tables>,
}

#[derive(Default)]
struct Tables {
    newest: Memtable,
    /// Oldest first. Each is over twice as large as the next, so views stay shallow.
    frozen: Vec<Arc<Frozen>>,
}

impl ScratchEngine {
    /// An engine that starts with the contents of a view.
    pub fn new(below: Arc<dyn View>) -> ScratchEngine {
        ScratchEngine { below, tables: Mutex::default() }
    }
}

impl Tables {
    fn freeze(&mut self) {
        if self.newest.is_empty() {
            return;
        }
        while let Some(older) = self.frozen.pop_if(|older| older.size() <= 2 * self.newest.size()) {
            self.newest.add_older(&older);
        }
        self.frozen.push(Arc::new(std::mem::take(&mut self.newest).freeze()));
    }
}

fn unsupported() -> Error {
    Error::internal("a scratch engine does not support the operation")
}

impl fmt::Debug for ScratchEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScratchEngine").finish_non_exhaustive()
    }
}

impl Engine for ScratchEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        let tables = self.tables.lock();
        let frozen = || tables.frozen.iter().rev().find_map(|table| table.get(family, key));
        match tables.newest.get(family, key).or_else(frozen) {
            Some(value) => Ok(value.map(Bytes::copy_from_slice)),
            None => self.below.get(family, key),
        }
    }

    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.below.get(family, key)
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        if batch.has_ranges() {
            return Err(unsupported());
        }
        self.tables.lock().newest.apply(batch);
        Ok(())
    }

    fn failure(&self) -> Option<Error> {
        None
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        let mut tables = self.tables.lock();
        tables.freeze();
        let tables = tables.frozen.iter().rev().cloned().collect();
        Ok(Arc::new(OverlayView { tables, below: self.below.clone() }))
    }

    fn flush(&self) -> Result<()> {
        Err(unsupported())
    }

    fn export(&self, _: Arc<dyn View>, _: Ranges, _: &Path) -> Runs {
        Box::new(std::iter::once(Err(unsupported())))
    }

    fn import_after(
        &self,
        _: &[FamilyRange],
        _: &[Run],
        _: &Batch,
        _: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        Err(unsupported())
    }

    fn approximate_bytes(&self, _: Family, _: Range<Vec<u8>>) -> Result<u64> {
        Err(unsupported())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::MemoryEngine;

    #[test]
    fn it_agrees_with_a_plain_engine_and_keeps_few_tables() {
        let plain = MemoryEngine::new(1 << 20);
        let mut batch = Batch::new();
        (0..50u8).for_each(|key| batch.put(Family::Data, [key], "below"));
        plain.write(&batch).unwrap();
        let scratch = ScratchEngine::new(plain.view().unwrap());
        for step in 0..1000u32 {
            let key = [(step * 37 % 101) as u8];
            let mut batch = Batch::new();
            match step % 3 {
                0 => batch.delete(Family::Data, key),
                _ => batch.put(Family::Data, key, step.to_string()),
            }
            let [expected, found] = [&plain as &dyn Engine, &scratch].map(|engine| {
                engine.write(&batch).unwrap();
                let view = engine.view().unwrap();
                let all = view.scan(Family::Data, vec![]..vec![255], false, 999, 1 << 20);
                (all.unwrap(), engine.get(Family::Data, &[(step % 101) as u8]).unwrap())
            });
            assert_eq!(found, expected);
            assert!(scratch.tables.lock().frozen.len() < 10);
        }
    }
}
