use super::*;

const PARTITION: PartitionId = PartitionId(2);
const KEY: Bytes = Bytes::from_static(b"key");
const START: Duration = Duration::ZERO;

fn lease(invalidated: &[u64]) -> message::CacheLease {
    message::CacheLease { lease: 5, invalidated: invalidated.into(), duration_us: 500 }
}

fn leased() -> Entries {
    let mut entries = Entries::default();
    entries.add(PARTITION);
    entries.renew(PARTITION, &lease(&[]), START);
    entries
}

fn request(entries: &mut Entries, hash: u64) -> Request {
    entries.request(PARTITION, [hash].into_iter(), START).unwrap()
}

fn store(entries: &mut Entries, request: &Request, bytes: usize, time_us: i64) {
    let value =
        message::Value { found: true, value: vec![0; bytes].into(), revision: 9, consistency: 1 };
    entries.store(PARTITION, request, (&[KEY], &[value]), &[time_us]);
}

fn fill(entries: &mut Entries, hash: u64, bytes: usize, time_us: i64) {
    let request = request(entries, hash);
    store(entries, &request, bytes, time_us);
}

fn miss_at(entries: &Entries, hash: u64, micros: u64) -> Option<Miss> {
    entries.get(PARTITION, (hash, &KEY), Duration::from_micros(micros)).err()
}

#[test]
fn an_entry_is_served_during_its_lease_and_before_its_ttl() {
    let mut entries = leased();
    fill(&mut entries, 1, 10, i64::MAX);
    fill(&mut entries, 2, 10, 300);
    assert_eq!([499, 500].map(|now| miss_at(&entries, 1, now)), [None, Some(Miss::Bypass)]);
    assert_eq!([299, 300].map(|now| miss_at(&entries, 2, now)), [None, Some(Miss::Absent)]);
    assert_eq!(entries.get(PARTITION, (1, b"same hash"), START), Err(Miss::Absent));
}

#[test]
fn a_reply_is_not_cached_after_an_invalidation_or_the_end_of_its_lease() {
    let mut entries = leased();
    let overtaken = request(&mut entries, 1);
    entries.renew(PARTITION, &lease(&[1]), START);
    let ended = request(&mut entries, 1);
    store(&mut entries, &overtaken, 10, i64::MAX);
    assert_eq!(miss_at(&entries, 1, 0), Some(Miss::Absent));
    entries.end_lease(PARTITION);
    entries.renew(PARTITION, &lease(&[]), START);
    store(&mut entries, &ended, 10, i64::MAX);
    assert_eq!((miss_at(&entries, 1, 0), entries.bytes), (Some(Miss::Absent), 0));
}

#[test]
fn keys_that_cannot_be_cached_are_bypassed() {
    let mut entries = leased();
    fill(&mut entries, 0, 10, 0);
    assert_eq!(miss_at(&entries, 0, 0), Some(Miss::Absent), "it was being written");
    fill(&mut entries, 1, 10, -1);
    fill(&mut entries, 2, MAX_VALUE_BYTES + 1, i64::MAX);
    assert_eq!([1, 2].map(|hash| miss_at(&entries, hash, 0)), [Some(Miss::Bypass); 2]);
}

#[test]
fn a_full_cache_stays_within_its_limit_and_keeps_what_is_read() {
    let mut entries = leased();
    for hash in 0..2000 {
        fill(&mut entries, hash, 64 << 10, i64::MAX);
        assert_eq!(miss_at(&entries, 0, 0), None);
        assert!(entries.bytes <= MAX_BYTES);
    }
    entries.remove(PARTITION);
    assert_eq!(entries.bytes, 0);
}
