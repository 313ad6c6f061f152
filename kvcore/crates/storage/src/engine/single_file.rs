//! The on-disk engine for builds without RocksDB. It keeps all state in memory and writes all of it
//! on each flush.
//!
//! Meant for sanitizers, fuzzers and simulations, whose states are small. It keeps the guarantee
//! that higher layers need: a crash rolls back to the last flush.
//!
//! The file `state` holds one `packed` run per family, each prefixed by its length as 8
//! little-endian bytes.

use std::fmt;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kvcore_runtime::os::create_private_dir;
use kvcore_types::{Error, Kind, Result};
use parking_lot::{Mutex, RwLock};

use super::{
    Batch, Content, Engine, Family, FamilyRange, MemoryEngine, Ranges, Run, Runs, View, packed,
};

const NAME: &str = "state";

/// An engine that writes everything at each flush.
pub struct SingleFileEngine {
    dir: PathBuf,
    current: RwLock<MemoryEngine>,
    /// The state on disk.
    flushed: Mutex<Arc<dyn View>>,
    /// Serializes flushes and reopens.
    writer: Mutex<()>,
    failed: Mutex<Option<String>>,
}

impl SingleFileEngine {
    /// Whether a directory has this engine's file, and no RocksDB database.
    pub fn is_in(dir: &Path) -> bool {
        dir.join(NAME).is_file() && !dir.join("CURRENT").exists()
    }

    /// Opens the engine, creating the directory if needed.
    ///
    /// # Errors
    /// `Corruption` for a corrupt file; `StorageFull`, `Internal`.
    pub fn open(dir: &Path) -> Result<SingleFileEngine> {
        if !dir.is_dir() {
            create_private_dir(dir).and_then(|()| sync(dir.parent().unwrap_or(dir)))?;
        }
        let current = load(dir)?;
        let flushed = Mutex::new(current.view()?);
        let dir = dir.to_owned();
        let current = RwLock::new(current);
        Ok(SingleFileEngine {
            dir,
            current,
            flushed,
            writer: Mutex::default(),
            failed: Mutex::default(),
        })
    }

    fn store(&self, view: &dyn View) -> Result<()> {
        let mut bytes = Vec::new();
        for family in [Family::Data, Family::Meta] {
            let pairs = view.scan(family, all(), false, usize::MAX, usize::MAX)?;
            let packed = packed::pack(&pairs)?;
            bytes.extend_from_slice(&(packed.len() as u64).to_le_bytes());
            bytes.extend_from_slice(&packed);
        }
        let new = self.dir.join("state.new");
        let mut file = File::create(&new)?;
        file.write_all(&bytes)?;
        file.sync_all()?;
        fs::rename(&new, self.dir.join(NAME))?;
        sync(&self.dir)?;
        Ok(())
    }
}

fn all() -> std::ops::Range<Vec<u8>> {
    vec![]..vec![0xFF; 64]
}

fn sync(dir: &Path) -> std::io::Result<()> {
    File::open(dir)?.sync_all()
}

fn load(dir: &Path) -> Result<MemoryEngine> {
    let engine = MemoryEngine::new(usize::MAX);
    let path = dir.join(NAME);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(engine),
        Err(error) => return Err(Error::from(error).with("file", path.display())),
    };
    let truncated =
        || Error::new(Kind::Corruption, "state file is truncated").with("file", path.display());
    let mut batch = Batch::new();
    let mut rest = bytes.as_slice();
    for family in [Family::Data, Family::Meta] {
        let (length, tail) = rest.split_first_chunk::<8>().ok_or_else(truncated)?;
        let length = usize::try_from(u64::from_le_bytes(*length)).map_err(|_| truncated())?;
        let (pack, tail) = tail.split_at_checked(length).ok_or_else(truncated)?;
        for (key, value) in packed::unpack(pack)? {
            batch.put(family, key, value);
        }
        rest = tail;
    }
    engine.write(&batch)?;
    Ok(engine)
}

impl fmt::Debug for SingleFileEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SingleFileEngine").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Engine for SingleFileEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.current.read().get(family, key)
    }

    fn get_persisted(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.flushed.lock().get(family, key)
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        self.failure().map_or(Ok(()), Err)?;
        self.current.read().write(batch)
    }

    fn failure(&self) -> Option<Error> {
        let failed = self.failed.lock();
        failed
            .as_ref()
            .map(|why| Error::internal("the state cannot be written").because(why.clone()))
    }

    fn reopen(&self) -> Result<()> {
        let _guard = self.writer.lock();
        let found = load(&self.dir)?;
        *self.flushed.lock() = found.view()?;
        *self.current.write() = found;
        *self.failed.lock() = None;
        Ok(())
    }

    fn salvage(&self, _: &[Ranges], _: &mut dyn FnMut(usize, Error) -> Result<()>) -> Result<()> {
        self.reopen()
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        self.current.read().view()
    }

    fn flush(&self) -> Result<()> {
        self.failure().map_or(Ok(()), Err)?;
        let _guard = self.writer.lock();
        let view = self.view()?;
        if let Err(error) = self.store(view.as_ref()) {
            if error.kind() != Kind::StorageFull {
                *self.failed.lock() = Some(error.to_string());
            }
            return Err(error);
        }
        *self.flushed.lock() = view;
        Ok(())
    }

    fn export(&self, view: Arc<dyn View>, ranges: Ranges, dir: &Path) -> Runs {
        let runs = self.current.read().export(view, ranges, dir);
        let dir = dir.to_owned();
        Box::new(runs.enumerate().map(move |(number, run)| {
            let Run { family, content: Content::Memory(packed) } = run? else {
                return Err(Error::internal("the in-memory engine unexpectedly exported a file"));
            };
            let path = dir.join(format!("{number}.run"));
            let bytes = packed.len() as u64;
            fs::write(&path, packed)?;
            Ok(Run { family, content: Content::File { path, bytes } })
        }))
    }

    fn import_after(
        &self,
        ranges: &[FamilyRange],
        runs: &[Run],
        last: &Batch,
        on_validated: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        self.failure().map_or(Ok(()), Err)?;
        let read = |run: &Run| {
            let Content::File { path, .. } = &run.content else {
                return Err(Error::new(
                    Kind::Corruption,
                    "snapshot is from a different engine type",
                ));
            };
            let packed = fs::read(path).map_err(|error| {
                let kind = Kind::Corruption;
                Error::new(kind, "cannot read a snapshot file")
                    .with("file", path.display())
                    .because(error)
            })?;
            Ok(Run { family: run.family, content: Content::Memory(packed.into()) })
        };
        let runs = runs.iter().map(read).collect::<Result<Vec<_>>>()?;
        self.current.read().import_after(ranges, &runs, last, on_validated)
    }

    fn approximate_bytes(&self, family: Family, range: std::ops::Range<Vec<u8>>) -> Result<u64> {
        self.current.read().approximate_bytes(family, range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::conformance;

    #[test]
    fn passes_the_conformance_suite() {
        conformance::suite_on_disk(|dir| Arc::new(SingleFileEngine::open(dir).unwrap()));
    }

    #[test]
    fn a_crash_falls_back_to_the_last_flush() {
        let dir = tempfile::tempdir().unwrap();
        let put = |engine: &SingleFileEngine, value: &'static str| {
            let mut batch = Batch::new();
            batch.put(Family::Data, "key", value);
            batch.put(Family::Meta, "key", value);
            engine.write(&batch).unwrap();
        };
        let engine = SingleFileEngine::open(dir.path()).unwrap();
        put(&engine, "flushed");
        engine.flush().unwrap();
        put(&engine, "not");
        assert_eq!(engine.get(Family::Data, b"key").unwrap().unwrap(), "not");
        assert_eq!(engine.get_persisted(Family::Data, b"key").unwrap().unwrap(), "flushed");
        for engine in [SingleFileEngine::open(dir.path()).unwrap(), engine] {
            engine.reopen().unwrap();
            assert_eq!(engine.get(Family::Data, b"key").unwrap().unwrap(), "flushed");
            assert_eq!(engine.get(Family::Meta, b"key").unwrap().unwrap(), "flushed");
        }
    }
}
