use super::*;

const TERM: u64 = 3;
const LEASE: Duration = Duration::from_millis(700);
const ROOM: usize = 1 << 20;

/// A table in which lease 1 has these keys.
fn holding(keys: &[u64]) -> CacheLeases {
    let leases = CacheLeases::default();
    leases.add(1, TERM);
    assert_eq!(renew(&leases, 1), Some(vec![]));
    assert!(leases.register(1, keys, ROOM).iter().all(|registered| *registered));
    leases
}

fn renew(leases: &CacheLeases, id: u64) -> Option<Vec<u64>> {
    leases.extend(id, TERM, LEASE, LEASE / 4)
}

fn acknowledge(leases: &CacheLeases, acknowledged: u64) {
    leases.acknowledge(&message::RenewCacheLease { lease: 1, acknowledged, ..Default::default() });
}

fn write(leases: &CacheLeases, key: u64) -> (PendingWrite, Option<Invalidations>) {
    leases.begin_write(|| Some(vec![key]))
}

async fn duration(invalidations: Option<Invalidations>) -> Duration {
    let started = Instant::now();
    invalidations.unwrap().wait().await;
    started.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_once_and_only_for_its_own_key() {
    let leases = holding(&[7]);
    assert!(write(&leases, 8).1.is_none());
    let (_pending, invalidations) = write(&leases, 7);
    assert_eq!(renew(&leases, 1), Some(vec![7]));
    acknowledge(&leases, 1);
    assert_eq!(duration(invalidations).await, Duration::ZERO);
    assert!(write(&leases, 7).1.is_none());
    assert_eq!(leases.0.state.lock().bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn renewals_repeat_an_invalidation_and_do_not_prolong_its_wait() {
    let leases = holding(&[7]);
    let (_pending, invalidations) = write(&leases, 7);
    tokio::time::advance(LEASE / 2).await;
    assert_eq!([renew(&leases, 1), renew(&leases, 1)], [Some(vec![7]), Some(vec![7])]);
    assert_eq!(duration(invalidations).await, LEASE / 2);
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_for_the_invalidation_of_a_cancelled_one() {
    let leases = holding(&[7]);
    drop(write(&leases, 7));
    assert_eq!(duration(write(&leases, 7).1).await, LEASE);
}

#[tokio::test(start_paused = true)]
async fn a_late_acknowledgement_does_not_end_a_new_registration() {
    let leases = holding(&[7]);
    drop(write(&leases, 7));
    assert_eq!(leases.register(1, &[7], ROOM), [true]);
    acknowledge(&leases, 1);
    assert_eq!(duration(write(&leases, 7).1).await, LEASE);
}

#[tokio::test(start_paused = true)]
async fn no_key_is_registered_during_its_write_or_one_that_precedes_the_lease() {
    let leases = CacheLeases::default();
    let earlier = write(&leases, 7);
    leases.add(1, TERM);
    assert_eq!(leases.register(1, &[7, 8], ROOM), [false, false]);
    drop(earlier);
    let _pending = write(&leases, 7);
    assert_eq!(leases.register(1, &[7, 8], ROOM), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_write_of_unknown_keys_ends_the_leases() {
    let leases = holding(&[7]);
    let (_pending, invalidations) = leases.begin_write(|| None);
    assert_eq!(renew(&leases, 1), None);
    leases.acknowledge(&message::RenewCacheLease { ended: 1, ..Default::default() });
    assert_eq!(duration(invalidations).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_full_table_registers_no_more_and_revokes_the_largest_lease() {
    let leases = holding(&[7, 8, 9]);
    leases.add(2, TERM);
    assert_eq!(leases.register(2, &[10], 3 * KEY_BYTES), [false]);
    assert_eq!([renew(&leases, 1), renew(&leases, 2)], [None, Some(vec![])]);
    assert_eq!(duration(write(&leases, 7).1).await, LEASE, "its holder may still have the key");
    tokio::time::advance(RETENTION).await;
    renew(&leases, 2);
    leases.remove_expired();
    assert_eq!(leases.register(2, &[10], KEY_BYTES), [true]);
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_not_renewed_in_another_term_or_after_a_close() {
    let leases = holding(&[]);
    assert_eq!(leases.extend(1, TERM + 1, LEASE, LEASE), None);
    leases.close().await;
    leases.add(2, TERM);
    assert_eq!([renew(&leases, 1), renew(&leases, 2)], [None, None]);
}
