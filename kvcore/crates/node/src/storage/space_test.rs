use std::os::unix::fs::MetadataExt;

use super::*;

const MIB: u64 = 1 << 20;

fn reserve(dir: &Path, wanted: u64) -> Reserve {
    Reserve {
        path: dir.join(RESERVE),
        limit: wanted,
        wanted,
        unflushed: 0,
        unallocatable: Cell::default(),
    }
}

#[test]
fn the_reserve_occupies_disk_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let reserve = reserve(dir.path(), 4 * MIB);
    assert_eq!(reserve.poll().unwrap(), Level::Plenty);
    let held = fs::metadata(&reserve.path).unwrap();
    assert_eq!(held.len(), 4 * MIB);
    assert!(held.blocks() * 512 >= 4 * MIB, "the file is sparse: {} blocks", held.blocks());
    assert_eq!(reserve.poll().unwrap(), Level::Plenty);
    // A manually deleted reserve is recreated.
    fs::remove_file(&reserve.path).unwrap();
    assert_eq!(reserve.poll().unwrap(), Level::Plenty);
    assert_eq!(fs::metadata(&reserve.path).unwrap().len(), 4 * MIB);
}

#[test]
fn space_is_low_if_the_reserve_does_not_fit() {
    let dir = tempfile::tempdir().unwrap();
    let (free, size) = disk_space(dir.path()).unwrap();
    assert!(free <= size);
    let oversized = reserve(dir.path(), 2 * size);
    assert_eq!(oversized.poll().unwrap(), Level::Low);
    assert!(!oversized.path.exists());
    // An existing reserve is released.
    File::create(&oversized.path).unwrap().set_len(2 * size).unwrap();
    assert_eq!(oversized.poll().unwrap(), Level::Low);
    assert!(!oversized.path.exists());
}

#[test]
fn space_is_monitored_without_a_reserve() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(reserve(dir.path(), 0).poll().unwrap(), Level::Plenty);
}

#[test]
fn a_full_log_rejects_deletes_but_low_space_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let reserve_of = |bytes| Some(reserve(dir.path(), bytes));
    let (mut monitor, space) = SpaceMonitor::of(reserve_of(MIB));
    space.admit(false).unwrap();
    monitor.poll(true);
    assert_eq!(space.level(), Level::Out);
    assert_eq!(space.admit(false).unwrap_err().kind(), Kind::StorageFull);
    assert_eq!(space.admit(true).unwrap_err().kind(), Kind::StorageFull);
    monitor.poll(false);
    space.admit(false).unwrap();
    assert!(space.free_bytes().is_some_and(|free_bytes| free_bytes > 0));
    monitor.reserve = reserve_of(u64::MAX / 2);
    monitor.poll(false);
    assert_eq!(space.free_bytes(), Some(0), "the reserve would take all free space");
    assert_eq!(space.level(), Level::Low);
    assert_eq!(space.admit(false).unwrap_err().kind(), Kind::StorageFull);
    space.admit(true).unwrap();
}

#[test]
fn a_sparse_reserve_is_allocated() {
    let dir = tempfile::tempdir().unwrap();
    let reserve = reserve(dir.path(), 4 * MIB);
    File::create(&reserve.path).unwrap().set_len(4 * MIB).unwrap();
    assert_eq!(reserve.poll().unwrap(), Level::Plenty);
    assert!(fs::metadata(&reserve.path).unwrap().blocks() * 512 >= 4 * MIB);
}

#[test]
fn a_foreign_file_is_neither_extended_nor_released() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(RESERVE), "mine").unwrap();
    for wanted in [MIB, u64::MAX / 2] {
        reserve(dir.path(), wanted).poll().unwrap();
        assert_eq!(fs::read(dir.path().join(RESERVE)).unwrap(), b"mine");
    }
}

#[test]
fn the_reserve_follows_the_data_up_to_its_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut reserve = reserve(dir.path(), 32 * MIB);
    for (needed, size) in [(99, 32), (1, 3), (5, 8), (3, 8), (9, 16), (99, 32), (9, 32), (2, 3)] {
        reserve.fit(needed * MIB);
        assert_eq!(reserve.poll().unwrap(), Level::Plenty);
        assert_eq!(allocated_bytes(&reserve.path).unwrap(), size * MIB, "for {needed} MiB");
    }
}

#[test]
fn writes_between_two_polls_are_limited_by_the_free_space() {
    let dir = tempfile::tempdir().unwrap();
    let (mut monitor, space) = SpaceMonitor::of(Some(reserve(dir.path(), MIB)));
    for _ in 0..2 {
        monitor.poll(false);
        space.charge(MIB as usize).unwrap();
        space.charge(disk_space(dir.path()).unwrap().1 as usize / 2).unwrap();
        assert_eq!(space.charge(1).unwrap_err().kind(), Kind::Overloaded);
        space.admit(true).unwrap();
    }
}
