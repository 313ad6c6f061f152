use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use kvcore_types::Entropy;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::SOLE_VOTER;

const FOREVER: (Duration, Duration) = (Duration::ZERO, Duration::MAX);

#[derive(Debug, Default)]
struct Machine {
    now_ms: AtomicU64,
    boot: u64,
}

impl Clock for Machine {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Ordering::Relaxed))
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    fn boot(&self) -> Option<u64> {
        Some(self.boot)
    }
}

impl Entropy for Machine {
    fn next_u64(&self) -> u64 {
        42
    }
}

fn environment(machine: &Arc<Machine>) -> Environment {
    Environment { clock: machine.clone(), entropy: machine.clone() }
}

/// A renewed cache, and a section without a deadline.
fn cache() -> (Arc<Machine>, Cache, Section) {
    let machine = Arc::<Machine>::default();
    let cache = Cache::private(0, &environment(&machine));
    cache.renew(Duration::ZERO);
    let section = cache.add_section(3).unwrap();
    section.extend(section.revocations(), SOLE_VOTER);
    (machine, cache, section)
}

fn has_key(cache: &Cache, machine: &Machine) -> bool {
    cache.reader().get(b"key", Level::Lease, machine).is_some()
}

#[test]
fn a_read_that_a_change_has_overtaken_is_not_stored() {
    let (machine, cache, section) = cache();
    let is_stored = |as_of| {
        section.store(as_of, b"key", None, FOREVER);
        has_key(&cache, &machine)
    };
    assert_eq!([2, 3].map(is_stored), [false, true]);
    section.invalidate(5, &[key_hash(b"key")]);
    assert_eq!([4, 5].map(is_stored), [false, true]);
    section.clear(7);
    assert_eq!([6, 7].map(is_stored), [false, true]);
}

#[test]
fn a_value_ends_with_its_ttl_its_lease_and_the_renewal() {
    let ms = Duration::from_millis;
    for (ttl, lease, end) in [(20, 500, 20), (500, 30, 30), (500, 500, 100)] {
        let (machine, cache, section) = cache();
        section.extend(section.revocations(), ms(lease));
        section.store(3, b"key", Some((b"value", 1)), (ms(0), ms(ttl)));
        let is_served = |now_ms| {
            machine.now_ms.store(now_ms, Ordering::Relaxed);
            has_key(&cache, &machine)
        };
        assert_eq!([end - 1, end].map(is_served), [true, false]);
    }
}

#[test]
fn a_revocation_wins_over_an_extension_that_began_before_it() {
    let (machine, cache, section) = cache();
    section.store(3, b"key", None, FOREVER);
    let before = section.revocations();
    section.revoke();
    section.extend(before, SOLE_VOTER);
    assert!(!has_key(&cache, &machine));
    section.extend(section.revocations(), SOLE_VOTER);
    assert!(has_key(&cache, &machine));
}

#[test]
fn neither_the_next_section_nor_a_renewal_after_the_close_revives_a_value() {
    let (machine, cache, section) = cache();
    section.store(3, b"key", None, FOREVER);
    drop(section);
    let section = cache.add_section(0).unwrap();
    section.extend(section.revocations(), SOLE_VOTER);
    assert!(!has_key(&cache, &machine));
    section.store(0, b"key", None, FOREVER);
    cache.set_witness(PartitionId(1), Some((ReplicaId(8), 9)));
    let witness = || cache.reader().witness(PartitionId(1), &*machine);
    assert_eq!((has_key(&cache, &machine), witness()), (true, Some((ReplicaId(8), 9))));
    cache.close();
    cache.renew(Duration::ZERO);
    assert_eq!((has_key(&cache, &machine), witness()), (false, None));
}

#[cfg(target_os = "linux")]
#[test]
fn only_the_named_cache_on_the_same_clock_is_attached() {
    let machine = Arc::<Machine>::default();
    let cache = Cache::shared(0, &environment(&machine)).unwrap();
    cache.renew(Duration::ZERO);
    let section = cache.add_section(0).unwrap();
    section.extend(section.revocations(), SOLE_VOTER);
    let address = cache.address();
    let reader = Reader::attach(address, &*machine).unwrap();
    section.store(0, b"key", Some((b"value", 7)), FOREVER);
    let hit = reader.get(b"key", Level::SoleVoter, &*machine).unwrap();
    assert_eq!(hit.stored, Some(("value".into(), 7)));
    assert!(Reader::attach(Address { id: 1, ..address }, &*machine).is_none());
    assert!(Reader::attach(address, &Machine { boot: 1, ..Machine::default() }).is_none());
    drop((reader, section, cache));
    assert!(Reader::attach(address, &*machine).is_none(), "the last detach frees the memory");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 32, ..Default::default() })]

    /// The ring wraps around several times.
    #[test]
    fn a_hit_is_the_latest_value(
        steps in prop::collection::vec((0..40_u8, prop::option::of(0..1500_usize)), 600),
    ) {
        let (machine, cache, section) = cache();
        let mut model = BTreeMap::<u8, Stored>::new();
        for (change, (key, written)) in (4..).zip(steps) {
            let name = vec![key; usize::from(key) + 1];
            let get = || cache.reader().get(&name, Level::Lease, &*machine).map(|hit| hit.stored);
            if let Some(length) = written {
                section.invalidate(change, &[key_hash(&name)]);
                model.insert(key, Some((vec![change as u8; length].into(), change)));
                prop_assert_eq!(get(), None);
            }
            let latest = model.get(&key).cloned().flatten();
            prop_assert!(get().is_none_or(|found| found == latest));
            section.store(change, &name, latest.as_ref().map(|(value, at)| (&value[..], *at)), FOREVER);
            prop_assert_eq!(get(), Some(latest));
        }
    }

    #[test]
    fn no_contents_make_a_reader_panic(noise in prop::collection::vec((any::<usize>(), any::<u64>()), 4000)) {
        let (machine, cache, section) = cache();
        let keys = Vec::from_iter((0..200_u32).map(|key| Bytes::from(key.to_string())));
        keys.iter().for_each(|key| section.store(3, key, Some((key, 1)), FOREVER));
        let reader = cache.reader();
        let words = reader.memory.words();
        let damaged = &words[words.len() - reader.geometry.ring_words - reader.geometry.slots..];
        noise.iter().for_each(|(at, value)| damaged[at % damaged.len()].store(*value, Ordering::Relaxed));
        let hits = keys.iter().filter_map(|key| reader.get(key, Level::Lease, &*machine));
        prop_assert!(hits.count() < keys.len());
    }
}
