//! An engine wrapper for tests that delays or rejects writes and imports.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::{Error, Kind, Result};

use crate::engine::{Batch, Engine, Family, MemoryEngine, Ranges, Run, Runs, View};

/// A memory engine that calls a fallible hook before every write and import.
pub struct FaultyEngine {
    engine: MemoryEngine,
    hook: Box<dyn Fn() -> Result<()> + Send + Sync>,
}

impl FaultyEngine {
    /// An engine in memory that calls `hook` before each write and import, and fails with its error.
    pub fn new(hook: impl Fn() -> Result<()> + Send + Sync + 'static) -> FaultyEngine {
        FaultyEngine { engine: MemoryEngine::new(1 << 30), hook: Box::new(hook) }
    }
}

impl fmt::Debug for FaultyEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyEngine").finish_non_exhaustive()
    }
}

impl Engine for FaultyEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get_persisted(family, key)
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        (self.hook)()?;
        self.engine.write(batch)
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        self.engine.view()
    }

    fn flush(&self) -> Result<()> {
        self.engine.flush()
    }

    fn failure(&self) -> Option<Error> {
        let refused = (self.hook)().err();
        refused.filter(|error| matches!(error.kind(), Kind::Corruption | Kind::Internal))
    }

    fn export(&self, view: Arc<dyn View>, ranges: Ranges, dir: &Path) -> Runs {
        self.engine.export(view, ranges, dir)
    }

    fn import_after(
        &self,
        ranges: &[(Family, Range<Vec<u8>>)],
        runs: &[Run],
        last: &Batch,
        on_validated: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        let checked = || on_validated().and_then(|()| (self.hook)());
        self.engine.import_after(ranges, runs, last, &checked)
    }

    fn approximate_bytes(&self, family: Family, range: Range<Vec<u8>>) -> Result<u64> {
        self.engine.approximate_bytes(family, range)
    }
}
