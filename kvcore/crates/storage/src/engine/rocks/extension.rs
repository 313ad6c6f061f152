//! Two extensions of RocksDB that need its C++ API, and are in `extension.cc`. They exist on 64-bit Linux, unless the build
//! links a RocksDB whose headers it does not have. Neither changes the format of the files.
//!
//! - A read with an I/O timeout succeeds only from the page cache, and opens no file.
//! - Long keys get larger data blocks. That keeps the index small whatever the keys are, so that its partitions and those
//!   of the filters can be small too. A get reads one of each if the block cache is smaller than they are.

use librocksdb_sys::rocksdb_options_t;
use rocksdb::{AsRawPtr, Options, ReadOptions};

unsafe extern "C" {
    safe fn kvcore_is_reading() -> bool;
    fn kvcore_extend_database(options: *mut rocksdb_options_t);
    fn kvcore_extend_family(options: *mut rocksdb_options_t);
}

/// Lets the database honour [`without_waiting`].
pub(super) fn extend_database(options: &mut Options) {
    // SAFETY: The options are borrowed exclusively, and what they point to afterwards is never freed.
    unsafe { kvcore_extend_database(options.as_raw_ptr()) }
}

/// Call this after setting a table factory that no other options share.
pub(super) fn extend_family(options: &mut Options) {
    // SAFETY: The options are borrowed exclusively, and own what is added to them.
    unsafe { kvcore_extend_family(options.as_raw_ptr()) }
}

/// Whether a thread of this process is reading or opening a table. If the disk is slow, a read [`without_waiting`] could
/// then wait too: for the lock of that table, or for room in the disk's queue to start its readahead.
pub(super) fn is_reading() -> bool {
    kvcore_is_reading()
}

/// Options for a read that fails instead of waiting for the disk.
pub(super) fn without_waiting() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_io_timeout(1);
    options
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use rustix::fs::{Advice, fadvise};

    use crate::engine::rocks::tests::tables;
    use crate::engine::rocks::{RocksEngine, RocksOptions};
    use crate::engine::{Batch, Engine, Family};

    #[test]
    fn a_read_that_must_not_wait_never_reports_a_stored_key_as_absent() {
        let dir = tempfile::tempdir().unwrap();
        let key = |n: u32| (n * 2).to_be_bytes();
        let open = || RocksEngine::open(dir.path(), RocksOptions::default()).unwrap();
        let engine = open();
        let mut batch = Batch::default();
        (0..20_000).for_each(|n| batch.put(Family::Data, key(n), n.to_string().repeat(20)));
        engine.write(&batch).unwrap();
        drop(engine);
        let engine = open();
        // Only the tables: RocksDB is deleting its previous manifest in the background.
        for table in tables(dir.path()) {
            fadvise(File::open(table).unwrap(), 0, None, Advice::DontNeed).unwrap();
        }
        for n in (0..20_000).step_by(97) {
            let resident = engine.get_resident(Family::Data, &key(n)).unwrap();
            let stored = engine.get(Family::Data, &key(n)).unwrap();
            assert_eq!(stored.as_deref(), Some(n.to_string().repeat(20).as_bytes()));
            assert!(resident.is_none_or(|found| found == stored));
            assert_eq!(engine.get_resident(Family::Data, &key(n)).unwrap(), Some(stored));
        }
    }
}
