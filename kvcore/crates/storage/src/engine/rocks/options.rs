//! The RocksDB configuration and its tunable options.

use kvcore_types::{Error, Result, limits};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType,
    DEFAULT_COLUMN_FAMILY_NAME, LogLevel, Options, WriteBufferManager,
};

use crate::engine::Family;

pub(super) const MIB: usize = 1024 * 1024;

/// Memtables per family: one active, the rest waiting to be flushed. When all are full, writes are rejected.
const MEMTABLES: usize = 4;

/// Tables in level 0 that trigger a compaction. Half of them are small, from explicit flushes, and any compaction
/// may rewrite the whole state.
const COMPACTION_TRIGGER: i32 = 8;

/// Tables in level 0 at which RocksDB throttles all writers and blocks flushes. Its throttling assumes small batches:
/// a large one waits longer on each retry.
pub(super) const STALL: u64 = 30;

/// A file with this many tombstones, nearly in a row, is compacted at once: scans would have to skip them all.
pub(super) const TOMBSTONES: usize = 8 * 1024;

/// The block cache size of a read-only database.
const READ_ONLY_CACHE_BYTES: usize = 8 * MIB;

/// The initial delayed write rate in bytes per second, which RocksDB then adjusts. By default it would start at the
/// compaction rate, and soon have to stop writers.
const DELAYED_WRITE_RATE: usize = 16 * MIB;

/// The rate limiter's refill period and fairness: a compaction precedes a flush one time in `FAIRNESS`. Flushes
/// write far less, so they never wait long.
const REFILL_MICROSECONDS: i64 = 100_000;
const FAIRNESS: i32 = 10;

/// The crate has no setter for this option. A test checks that RocksDB knows it.
const COUNT_INDEX: &str = "target_file_size_is_upper_bound=true";

/// The options of a [`RocksEngine`](super::RocksEngine).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RocksOptions {
    /// Bytes for the block cache, including indexes and filters, and the memtables. Memtables take at most a quarter,
    /// plus one batch each. Blocks being read may exceed the limit slightly. Compaction buffers (tens of MiB) and
    /// allocator overhead are not counted. At least 1 MiB. Default: 512 MiB.
    pub memory_limit: usize,
    /// Files held open at once, 16 to 1,000,000. A file holds 64 MiB at most. Default: 512.
    pub max_open_files: u32,
    /// Threads that flush and compact, 2 to 64. RocksDB shares them between all engines of a
    /// process and keeps them until it ends. Default: 2.
    pub background_jobs: u32,
    /// The combined write rate of flushes and compactions in bytes per second, at least 1 MiB. Flushes have
    /// priority. Default: 256 MiB.
    pub compaction_rate: u64,
}

impl Default for RocksOptions {
    fn default() -> Self {
        RocksOptions {
            memory_limit: 512 * MIB,
            max_open_files: 512,
            background_jobs: 2,
            compaction_rate: 256 * MIB as u64,
        }
    }
}

/// The name of a family's column family, on disk.
pub(super) fn name(family: Family) -> &'static str {
    match family {
        Family::Data => "data",
        Family::Meta => "meta",
    }
}

impl RocksOptions {
    /// Checks that every option is in its range.
    ///
    /// # Errors
    /// `InvalidArgument` naming the option.
    pub(crate) fn validate(&self) -> Result<()> {
        let all = [
            ("memory_limit", self.memory_limit as u64, MIB as u64, usize::MAX as u64),
            ("max_open_files", self.max_open_files.into(), 16, 1_000_000),
            ("background_jobs", self.background_jobs.into(), 2, 64),
            ("compaction_rate", self.compaction_rate, MIB as u64, i64::MAX as u64),
        ];
        for (name, value, min, max) in all {
            if value < min || value > max {
                return Err(Error::invalid_argument("storage option out of range")
                    .with("option", name)
                    .with("value", value)
                    .with("least", min)
                    .with("most", max));
            }
        }
        Ok(())
    }

    /// The options of the database as a whole, and its column families: they share one cache and one
    /// bound on unflushed tables.
    ///
    /// # Errors
    /// `Internal` when this version of RocksDB does not know an option.
    pub(super) fn build(&self) -> Result<(Options, Vec<ColumnFamilyDescriptor>)> {
        let cache = Cache::new_lru_cache(self.memory_limit);
        let mut database = self.database()?;
        // Memtables are charged to the block cache, so both share the limit. Stalling is off, because writers would
        // wait forever after a failed flush; the memtable count bounds them instead.
        database.set_write_buffer_manager(
            &WriteBufferManager::new_write_buffer_manager_with_cache(
                self.memory_limit / 4,
                false,
                cache.clone(),
            ),
        );
        // Two families of four tables make a quarter of the limit at worst.
        let table_bytes = self.memory_limit / (8 * MEMTABLES);
        Ok((database, families(table_bytes, &cache, |_| ())))
    }

    fn database(&self) -> Result<Options> {
        // Options without a setter in the crate. They go first: parsing does not keep earlier options' objects alive.
        let others = format!(
            // The engine flushes on close with a timeout; RocksDB's own flush has none.
            "delayed_write_rate={DELAYED_WRITE_RATE};avoid_flush_during_shutdown=true"
        );
        let mut options = base_options()
            .get_options_from_string(others)
            .map_err(|error| Error::internal("invalid RocksDB options").because(error))?;
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        // Keeps the families consistent after a crash.
        options.set_atomic_flush(true);
        options.set_max_open_files(clamp(self.max_open_files));
        options.set_max_background_jobs(clamp(self.background_jobs));
        options.set_ratelimiter(
            i64::try_from(self.compaction_rate).unwrap_or(i64::MAX),
            REFILL_MICROSECONDS,
            FAIRNESS,
        );
        // Written files reach the disk steadily rather than in one burst that delays the Raft log.
        options.set_bytes_per_sync(MIB as u64);
        // Old files are deleted by a background thread, not by the thread that drops the last view.
        options.set_avoid_unnecessary_blocking_io(true);
        #[cfg(rocksdb_extension)]
        super::extension::extend_database(&mut options);
        Ok(options)
    }
}

/// Options for SST files that will be ingested.
pub(super) fn for_runs() -> Options {
    let mut table_options = table_options();
    table_options.disable_cache();
    family_options(MIB, &table_options)
}

/// Options for the temporary database that validates runs.
pub(super) fn for_validation() -> (Options, Vec<ColumnFamilyDescriptor>) {
    let (mut database, families) = for_read_only();
    database.create_if_missing(true);
    database.create_missing_column_families(true);
    (database, families)
}

/// Options for a read-only database.
pub(super) fn for_read_only() -> (Options, Vec<ColumnFamilyDescriptor>) {
    let mut database = base_options();
    database.set_max_open_files(64);
    let families = families(MIB, &Cache::new_lru_cache(READ_ONLY_CACHE_BYTES), |family| {
        family.set_disable_auto_compactions(true);
        // A key with many versions would make an iterator skip blocks.
        family.set_max_sequential_skip_in_iterations(u64::MAX);
    });
    (database, families)
}

/// Options common to all databases: minimal logs, statistics and manifest sizes.
fn base_options() -> Options {
    let mut options = Options::default();
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(3);
    options.set_max_log_file_size(4 * MIB);
    options.set_max_manifest_file_size(16 * MIB);
    // The default is 4 MiB, more than all other files of a small store.
    options.set_manifest_preallocation_size(MIB / 16);
    // RocksDB aborts the process if it cannot start a thread.
    options.set_max_file_opening_threads(1);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

/// The column families, with memtables of `table_bytes`.
fn families(
    table_bytes: usize,
    cache: &Cache,
    customize: impl Fn(&mut Options),
) -> Vec<ColumnFamilyDescriptor> {
    let mut table_options = table_options();
    table_options.set_block_cache(cache);
    // RocksDB requires the default family, which stays empty. It is kept small because, after a full disk, RocksDB
    // resumes only when the largest possible memtable fits.
    let all = [
        (name(Family::Data), table_bytes),
        (name(Family::Meta), table_bytes),
        (DEFAULT_COLUMN_FAMILY_NAME, MIB / 16),
    ];
    all.map(|(name, table_bytes)| {
        let mut options = family_options(table_bytes, &table_options);
        if name == self::name(Family::Data) {
            let window = TOMBSTONES + TOMBSTONES / 8;
            options.add_compact_on_deletion_collector_factory(window, TOMBSTONES, 0.0);
        }
        customize(&mut options);
        ColumnFamilyDescriptor::new(name, options)
    })
    .into()
}

fn family_options(table_bytes: usize, table_options: &BlockBasedOptions) -> Options {
    // A compaction holds a file's index in memory, so that counts towards the size at which the file ends.
    let options = Options::default().get_options_from_string(COUNT_INDEX);
    let mut options = options.unwrap_or_default();
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(table_bytes);
    options.set_max_write_buffer_number(MEMTABLES as i32);
    options.set_level_zero_file_num_compaction_trigger(COMPACTION_TRIGGER);
    options.set_level_zero_slowdown_writes_trigger(STALL as i32);
    options.set_block_based_table_factory(table_options);
    #[cfg(rocksdb_extension)]
    super::extension::extend_family(&mut options);
    options
}

fn table_options() -> BlockBasedOptions {
    let mut table_options = BlockBasedOptions::default();
    // Ten bits per key give 1% false positives.
    table_options.set_bloom_filter(10.0, false);
    // Cache indexes and filters, so that they count against the memory limit.
    table_options.set_cache_index_and_filter_blocks(true);
    table_options.set_cache_index_and_filter_blocks_with_high_priority(true);
    table_options.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // Partition them: with small values and a low limit, whole ones would not fit the cache and be reread constantly.
    table_options.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table_options.set_partition_filters(true);
    table_options.set_pin_top_level_index_and_filter(true);
    // A long key fills a block, so it has its own index entry. Without prefix compression and space for several such
    // entries in a partition, both levels of the index would repeat every key, and the top level stays in memory.
    // The extension solves that in another way, and makes the partitions smaller.
    table_options.set_index_block_restart_interval(16);
    table_options.set_metadata_block_size(2 * limits::KEY_BYTES);
    table_options
}

fn clamp(value: u32) -> i32 {
    i32::try_from(value).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use rocksdb::DB;

    use super::*;

    #[test]
    fn the_index_of_long_keys_is_much_smaller_than_the_keys() {
        assert!(Options::default().get_options_from_string(COUNT_INDEX).is_ok());
        for length in [4000, limits::KEY_BYTES] {
            let directory = tempfile::tempdir().unwrap();
            let cache = Cache::new_lru_cache(64 * MIB);
            let families = families(16 * MIB, &cache, |_| ());
            let database =
                DB::open_cf_descriptors(&for_validation().0, &directory, families).unwrap();
            let data = database.cf_handle(name(Family::Data)).unwrap();
            for n in 0..8 * MIB / length {
                database.put_cf(&data, format!("{n:0length$}"), "").unwrap();
            }
            database.flush_cf(&data).unwrap();
            let pinned = cache.get_pinned_usage();
            assert!((1..2 * MIB).contains(&pinned), "{pinned} bytes for 8 MiB of keys");
        }
    }
}
