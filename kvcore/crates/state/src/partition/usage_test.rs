use kvcore_storage::engine::{Batch, MemoryEngine};
use kvcore_types::PartitionId;

use super::*;

const GROUP: GroupId = GroupId::Partition(PartitionId(1));

fn write(
    engine: &dyn Engine,
    count: usize,
    value_bytes: usize,
    key: impl Fn(usize) -> String,
) -> Amount {
    let mut total = Amount::default();
    for start in (0..count).step_by(1000) {
        let mut batch = Batch::new();
        for key in (start..count.min(start + 1000)).map(&key) {
            let mut random = fastrand::Rng::with_seed(total.keys);
            let value = Vec::from_iter(
                std::iter::repeat_with(|| random.u8(..)).take(REVISION + value_bytes),
            );
            batch.put(Family::Data, keys::data(GROUP, key.as_bytes()), value);
            total += Amount { keys: 1, bytes: (key.len() + value_bytes) as u64 };
        }
        engine.write_waiting(&batch, std::time::Duration::from_secs(60)).unwrap();
    }
    total
}

fn measured(engine: &dyn Engine, prefix: &'static str, budget: u64) -> Breakdown {
    let query = UsageQuery {
        prefix: prefix.into(),
        separator: Some(b'/'),
        budget,
        flush: Some(Once::new()),
    };
    let mut breakdown = Breakdown::default();
    measure(engine, engine.view().unwrap().as_ref(), GROUP, &query, &mut breakdown).unwrap();
    breakdown
}

#[test]
fn a_range_within_the_budget_is_exact() {
    let engine = MemoryEngine::new(1 << 30);
    let nested = write(&engine, 300, 10, |n| format!("app/a/{n}/x"));
    let direct = write(&engine, 5, 0, |n| format!("app/{n}"));
    write(&engine, 5, 0, |n| format!("apq/{n}"));
    let found = measured(&engine, "app/", 1 << 20);
    assert_eq!(found.named, [(b"a/".into(), nested), (vec![], direct)].into());
    assert_eq!((found.other, found.estimated), (Amount::default(), false));
}

#[test]
fn the_number_of_names_is_bounded_and_the_total_is_kept() {
    let engine = MemoryEngine::new(1 << 30);
    let mut total = write(&engine, 3 * NAMES, 1, |n| format!("{n}/"));
    total += write(&engine, 1, 999, |_| "0/large".into());
    let found = measured(&engine, "", u64::MAX);
    assert!(found.named.len() <= 2 * NAMES && found.estimated);
    assert_eq!((found.total(), found.named[&b"0/"[..]].keys), (total, 2));
}

#[cfg(feature = "rocksdb")]
#[test]
fn large_prefixes_after_many_small_ones_are_estimated() {
    let dir = tempfile::tempdir().unwrap();
    let options = kvcore_storage::engine::RocksOptions {
        memory_limit: 256 << 20,
        max_open_files: 64,
        background_jobs: 2,
        compaction_rate: 1 << 30,
    };
    let engine = kvcore_storage::engine::DiskEngine::open(dir.path(), options).unwrap();
    let small = write(&engine, 40_000, 20, |n| format!("{n:06}/name"));
    let logs = write(&engine, 20_000, 1000, |n| format!("logs/{n}"));
    let counters = write(&engine, 150_000, 30, |n| format!("visits/{n}"));
    let found = measured(&engine, "", 24 << 20);
    assert!(found.estimated);
    let total = [small, logs, counters].into_iter().sum();
    for (found, real) in [
        (found.named[&b"logs/"[..]], logs),
        (found.named[&b"visits/"[..]], counters),
        (found.total(), total),
    ] {
        let near = |found: u64, real: u64| found.abs_diff(real) < real / 8;
        assert!(
            near(found.keys, real.keys) && near(found.bytes, real.bytes),
            "{found:?} for {real:?}"
        );
    }
}
