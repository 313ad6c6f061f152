//! Read-only access to the database of a stopped node.

use std::path::Path;
use std::sync::Arc;

use kvcore_types::{Error, Kind, Result};
use rocksdb::ReadOptions;

use super::view::{self, RocksView};
use super::{Database, InUse, Rocks, error, handle, options};
use crate::engine::{Family, View};

/// The directory of a stopped [`RocksEngine`](super::RocksEngine), opened read-only and uncached. The caller must
/// ensure that no engine in any process has it open; this is not checked.
pub struct StoppedEngine {
    database: Arc<Database>,
}

/// Statistics of a family's SST files.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Files {
    /// The number of files.
    pub count: u64,
    /// Their total size on disk.
    pub bytes: u64,
}

impl StoppedEngine {
    /// See [`RocksEngine::open_read_only`](super::RocksEngine::open_read_only).
    pub(super) fn open(dir: &Path) -> Result<StoppedEngine> {
        if !dir.join("CURRENT").try_exists()? {
            return Err(Error::new(Kind::Corruption, "the data directory has no file CURRENT")
                .with("directory", dir.display()));
        }
        let threads = InUse::new(options::RocksOptions::default().background_jobs)?;
        let (options, families) = options::for_read_only();
        let rocks = Rocks::open_cf_descriptors_read_only(&options, dir, families, false)
            .map_err(|error| error::on_open(error, dir))?;
        Ok(StoppedEngine {
            database: Arc::new(Database { rocks, descriptor: None, _threads: threads }),
        })
    }

    /// A view of the stored data. Reads verify checksums.
    pub fn view(&self) -> Arc<dyn View> {
        Arc::new(RocksView::new(Arc::clone(&self.database), Arc::default()))
    }

    /// Statistics of a family's SST files.
    ///
    /// # Errors
    /// `Internal` when RocksDB cannot list them.
    pub fn files(&self, family: Family) -> Result<Files> {
        let mut files = Files::default();
        for file in self.database.live_files().map_err(error::on_read)? {
            if file.column_family_name == options::name(family) {
                files.count += 1;
                files.bytes += file.size as u64;
            }
        }
        Ok(files)
    }

    /// Verifies the checksum of every block of a family, including deleted and overwritten data. A corrupt filter is
    /// not reported, since RocksDB ignores it.
    ///
    /// # Errors
    /// As [`View::get`]; the message names the first corrupt file.
    pub fn check(&self, family: Family) -> Result<()> {
        let mut options = ReadOptions::default();
        view::read_once(&mut options);
        ignore_range_deletions(&mut options);
        let handle = handle(&self.database, family)?;
        let mut pairs = self.database.raw_iterator_cf_opt(handle, options);
        pairs.seek_to_first();
        while pairs.valid() {
            pairs.next();
        }
        pairs.status().map_err(error::on_read)
    }
}

/// Otherwise blocks covered by a range tombstone would be skipped. RocksDB advises against this when serving data.
#[expect(deprecated)]
fn ignore_range_deletions(options: &mut ReadOptions) {
    options.set_ignore_range_deletions(true);
}
