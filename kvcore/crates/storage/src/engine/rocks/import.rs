//! Validates SST files and ingests them into the database.
//!
//! The files are first linked into a small temporary database, where every block is read and its
//! checksum and keys are checked. Then the target ranges are deleted and the files are linked into
//! the real database one by one. RocksDB places a file at the lowest level possible, or in level 0
//! if older files overlap it. A full level 0 would reject all writes, so each file waits for
//! capacity there.
//!
//! The working directory is inside the database directory, because hard links need the same file
//! system. On one without hard links the files are copied instead. Files left there by a crash are
//! removed when the database is opened.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use kvcore_types::{Error, Kind, Result};
use rocksdb::{ColumnFamily, IngestExternalFileOptions, LiveFile, ReadOptions};

use super::{Rocks, RocksEngine, backlog, error, handle, options, view};
use crate::engine::run::{RunValidator, Span, check_disjoint};
use crate::engine::{Batch, Content, Engine, Family, FamilyRange, Run, range_deletes};

/// The working directory, inside the database directory.
const FOLDER: &str = "import";

/// Ingestion waits at this many tables in level 0. That is well below the slowdown threshold, because one file
/// takes as long to compact as many flushed tables.
const MAX_LEVEL_0_TABLES: u64 = backlog::SLOWDOWN / 2;

/// Removes the files of interrupted imports. The database directory must be locked.
pub(super) fn remove_leftovers(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir.join(FOLDER)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::from(error).with("folder", dir.join(FOLDER).display()))
        }
        _ => Ok(()),
    }
}

/// As [`Engine::import_after`].
pub(super) fn import(
    engine: &RocksEngine,
    ranges: &[FamilyRange],
    runs: &[Run],
    last: &Batch,
    on_validated: &dyn Fn() -> Result<()>,
) -> Result<()> {
    let import_dir = ImportDir::new(engine)?;
    let links = runs.iter().enumerate().map(|(number, run)| import_dir.link(number, run));
    let links = links.collect::<Result<Vec<_>>>()?;
    validate_all(&import_dir, ranges, &links)?;
    on_validated()?;
    clear(engine, ranges)?;
    for link in &links {
        add(engine, link.run.family, &link.path).map_err(|error| link.annotate(error))?;
    }
    write(engine, last)
}

/// Moves a valid file into the database, once level 0 has capacity.
pub(super) fn add(engine: &RocksEngine, family: Family, path: &Path) -> Result<()> {
    backlog::wait(engine, MAX_LEVEL_0_TABLES)?;
    let handle = handle(&engine.database, family)?;
    ingest(&engine.database, handle, path).map_err(error::on_ingestion)
}

/// The working directory of one import, removed on drop.
pub(super) struct ImportDir {
    pub(super) folder: PathBuf,
}

impl ImportDir {
    pub(super) fn new(engine: &RocksEngine) -> Result<ImportDir> {
        let number = engine.imports.fetch_add(1, Ordering::Relaxed);
        let folder = engine.database.path().join(FOLDER).join(number.to_string());
        fs::create_dir_all(&folder)?;
        Ok(ImportDir { folder })
    }

    /// Hard-links a run's file into this directory, or else copies it.
    fn link<'a>(&self, number: usize, run: &'a Run) -> Result<Link<'a>> {
        let link = Link { run, path: self.folder.join(format!("{number}.sst")) };
        let Content::File { path, bytes } = &run.content else {
            return Err(Error::new(
                Kind::Corruption,
                "the RocksDB engine cannot import an in-memory snapshot",
            ));
        };
        let found = match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            metadata => Some(metadata?.len()),
        };
        if found != Some(*bytes) {
            let error =
                Error::new(Kind::Corruption, "snapshot file is missing or has the wrong size");
            return Err(link.annotate(error.with("bytes", bytes)));
        }
        link_or_copy(path, &link.path).map_err(|error| link.annotate(error.into()))?;
        Ok(link)
    }
}

impl Drop for ImportDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.folder) {
            let folder = self.folder.display();
            tracing::warn!(%error, %folder, "cannot remove the snapshot import directory");
        }
    }
}

/// A run and a private hard link to its file. RocksDB removes the link on ingestion.
struct Link<'a> {
    run: &'a Run,
    path: PathBuf,
}

impl Link<'_> {
    fn annotate(&self, error: Error) -> Error {
        match &self.run.content {
            Content::File { path, .. } => error.with("file", path.display()),
            Content::Memory(_) => error,
        }
    }
}

/// Reads all runs completely and rejects invalid ones.
fn validate_all(import_dir: &ImportDir, ranges: &[FamilyRange], links: &[Link<'_>]) -> Result<()> {
    let dir = import_dir.folder.join("inspection");
    let (options, families) = options::for_validation();
    let database = Rocks::open_cf_descriptors(&options, &dir, families)
        .map_err(|error| error::on_open(error, &dir))?;
    let mut spans = Vec::with_capacity(links.len());
    for link in links {
        spans.push(validate(&database, link, ranges).map_err(|error| link.annotate(error))?);
    }
    check_disjoint(spans)
}

fn validate(database: &Rocks, link: &Link<'_>, ranges: &[FamilyRange]) -> Result<Span> {
    let before = database.live_files().map_err(error::on_validation)?;
    let second = link.path.with_extension("inspected");
    link_or_copy(&link.path, &second)?;
    let handle = handle(database, link.run.family)?;
    ingest(database, handle, &second).map_err(error::on_validation)?;
    let after = database.live_files().map_err(error::on_validation)?;
    let new = |file: &&LiveFile| before.iter().all(|known| known.name != file.name);
    let file = after.iter().find(new).ok_or_else(|| Error::internal("ingested file not found"))?;

    let (Some(first), Some(last)) = (&file.start_key, &file.end_key) else {
        return Err(Error::new(Kind::Corruption, "sorted run is empty"));
    };
    let mut options = ReadOptions::default();
    view::read_once(&mut options);
    options.set_iterate_lower_bound(first.as_slice());
    options.set_iterate_upper_bound([last.as_slice(), &[0]].concat());
    let mut pairs = database.raw_iterator_cf_opt(handle, options);
    let mut validator = RunValidator::new(link.run.family, ranges);
    let mut seen = 0;
    pairs.seek_to_first();
    while let Some(key) = pairs.key() {
        validator.check_key(key)?;
        seen += 1;
        pairs.next();
    }
    pairs.status().map_err(error::on_validation)?;
    // The counts differ if the run has deletions or overlaps an earlier run.
    if seen != file.num_entries {
        return Err(Error::new(Kind::Corruption, "sorted run has deletions or overlaps another"));
    }
    validator.finish()
}

fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::hard_link(from, to).or_else(|_| fs::copy(from, to).map(drop))
}

/// Moves a file into a database.
fn ingest(database: &Rocks, family: &ColumnFamily, path: &Path) -> Result<(), rocksdb::Error> {
    let mut options = IngestExternalFileOptions::default();
    options.set_move_files(true);
    match database.ingest_external_file_cf_opts(family, &options, vec![path]) {
        // RocksDB copies by itself after `EXDEV` and `ENOTSUP`, but FAT and FUSE return `EPERM` or `ENOSYS`.
        Err(error) if error::is_failed_link(&error) => {
            options.set_move_files(false);
            database.ingest_external_file_cf_opts(family, &options, vec![path])?;
            // On failure, the file is removed with its directory.
            drop(fs::remove_file(path));
            Ok(())
        }
        moved => moved,
    }
}

/// Deletes the ranges and flushes. Otherwise ingestion would flush overlapping memtables while blocking all writers.
fn clear(engine: &RocksEngine, ranges: &[FamilyRange]) -> Result<()> {
    let batch = range_deletes(engine.view()?.as_ref(), ranges);
    if batch.is_empty() {
        return Ok(());
    }
    write(engine, &batch)?;
    engine.flush()
}

/// Writes, waiting out any stall.
fn write(engine: &RocksEngine, batch: &Batch) -> Result<()> {
    loop {
        match engine.write(batch) {
            Err(error) if error.kind() == Kind::Overloaded => {
                backlog::wait(engine, backlog::SLOWDOWN)?;
            }
            written => return written,
        }
    }
}
