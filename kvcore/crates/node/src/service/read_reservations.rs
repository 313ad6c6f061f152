//! Limits how long a user blocks the writers of keys that it cannot write itself.
//!
//! Occasional reservations are unrestricted. A user that keeps reserving such keys may do so only during a short part of
//! each period. The period follows cluster time, so that it is the same for all such users and on all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use kvcore_rpc::Origin;
use kvcore_rpc::message::commit_check::Check;
use kvcore_rpc::message::{CommitCheck, Reserve};
use kvcore_types::Owner;
use kvcore_types::access::Permission;
use kvcore_types::rate_limit::RateLimiter;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::authorization::contains;
use crate::context::ClusterView;

/// A token bucket of reserved time: its size, and how many times longer it takes to refill.
const BURST: Duration = Duration::from_secs(4);
const REFILL: u32 = 5;
/// With an empty bucket, reservations hold only in the first milliseconds of each period.
const WINDOW_MS: u32 = 400;
const PERIOD_MS: u64 = 2000;

/// Per user: the end of the time already charged, and the token bucket.
#[derive(Default)]
pub(super) struct ReadReservations(Mutex<BTreeMap<Owner, (Instant, RateLimiter<Instant>)>>);

impl ReadReservations {
    /// Shortens a user's reservation, or removes keys from it, if necessary.
    pub(super) fn restrict(&self, cluster: &ClusterView, origin: &Origin, reserve: &mut Reserve) {
        if !origin.principal.may_be_node()
            && let Ok(rights) = cluster.state().policy.rights(&origin.principal)
        {
            let writable: Vec<_> = rights.prefixes(Permission::Write).collect();
            limit(reserve, &writable, |hold| {
                (!self.charge(origin.owner, hold)).then(|| cluster.pool.time().now_ms())
            });
        }
    }

    /// Charges the part of a reservation that overlaps no earlier one. False if the bucket was empty.
    fn charge(&self, owner: Owner, hold: Duration) -> bool {
        let mut users = self.0.lock();
        let now = Instant::now();
        users.retain(|_, (_, bucket)| !bucket.used(now).is_zero());
        let (charged, bucket) =
            users.entry(owner).or_insert((now, RateLimiter::new(BURST * REFILL)));
        let allowed = bucket.ready_at(now) == now;
        let until = now + hold.min(BURST / 2);
        bucket.charge(now, until.saturating_duration_since(now.max(*charged)) * REFILL);
        bucket.cap_delay(now, BURST);
        *charged = until.max(*charged);
        allowed
    }
}

/// If a reservation has keys that are not writable, calls `restricted` with its duration. That returns the cluster
/// time if the reservation must be confined to the window.
fn limit(
    reserve: &mut Reserve,
    writable: &[&[u8]],
    restricted: impl FnOnce(Duration) -> Option<u64>,
) {
    let can_write = |check: &CommitCheck| {
        writable.iter().any(|prefix| match &check.check {
            Some(Check::Key(check)) => check.key.starts_with(prefix),
            Some(Check::Range(check)) => contains(prefix, &check.start, check.end.as_deref()),
            None => false,
        })
    };
    if let Some(commit) =
        reserve.commit.as_mut().filter(|commit| !commit.checks.iter().all(can_write))
        && let Some(now_ms) = restricted(Duration::from_millis(reserve.hold_ms.into()))
    {
        match WINDOW_MS.saturating_sub((now_ms % PERIOD_MS) as u32) {
            0 => commit.checks.retain(can_write),
            left => reserve.hold_ms = reserve.hold_ms.min(left),
        }
    }
}

#[cfg(test)]
mod tests {
    use kvcore_rpc::message::Commit;

    use super::*;

    #[test]
    fn keys_that_a_user_cannot_write_are_reserved_only_for_a_part_of_the_time() {
        let limited = |keys: &[&'static str], now_ms| {
            let checks = keys.iter().map(|&key| {
                let check = kvcore_rpc::message::KeyCheck { key: key.into(), revision: 1 };
                CommitCheck { check: Some(Check::Key(check)) }
            });
            let commit = Some(Commit { checks: checks.collect(), ..Commit::default() });
            let mut reserve = Reserve { commit, hold_ms: 3000, ..Reserve::default() };
            limit(&mut reserve, &[b"own/"], |_| Some(now_ms));
            (reserve.commit.unwrap().checks.len(), reserve.hold_ms)
        };
        assert_eq!([2100, 2400].map(|at| limited(&["own/a"], at)), [(1, 3000); 2]);
        assert_eq!([2100, 2400].map(|at| limited(&["own/a", "b"], at)), [(2, 300), (1, 3000)]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_user_that_keeps_reserving_is_restricted() {
        let users = ReadReservations::default();
        let second = Duration::from_secs(1);
        for elapsed in 0..60 {
            assert_eq!(users.charge(Owner(1), second), elapsed <= 5, "{elapsed}");
            assert!(elapsed % 5 > 0 || (0..8).all(|_| users.charge(Owner(2), second)));
            tokio::time::advance(second).await;
        }
        tokio::time::advance(BURST).await;
        assert!(users.charge(Owner(1), second));
    }
}
