//! Enforces the quotas at the node that a client contacts. ADR 0029 gives their bounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use kvcore_rpc::message::{Execute, PrefixSize};
use kvcore_rpc::operation::{Effect, each_effect};
use kvcore_state::metadata::Quotas;
use kvcore_types::expiry::LOCKS;
use kvcore_types::rate_limit::RateLimiter;
use kvcore_types::{Error, Kind, Layout, PartitionId, Reason, Result};
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// The burst allowance of a rate quota.
const BURST: Duration = Duration::from_secs(1);
/// How long the size in a partition counts after its last report. This covers a change of leaders.
const REPORT_TTL: Duration = Duration::from_secs(30);
/// How long a refusal is reported.
const RECENT: Duration = Duration::from_secs(60);

/// What a quota limits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limited {
    User(Arc<str>),
    Prefix(Vec<u8>),
}

/// This node's view of quota usage.
#[derive(Default)]
pub(super) struct QuotaUsage {
    rates: Mutex<BTreeMap<Arc<str>, RateLimiter<Instant>>>,
    /// The sizes in the partitions that this node leads.
    pub(super) own_sizes: Mutex<Vec<PrefixSize>>,
    /// The size in each partition and when it was last reported, by the hash of the prefix.
    parts: Mutex<BTreeMap<(u64, PartitionId), (u64, Instant)>>,
    /// The sizes in the whole cluster, by the hash of the prefix.
    sizes: RwLock<BTreeMap<u64, u64>>,
    /// When each quota last refused a request.
    refusals: Mutex<BTreeMap<Limited, Instant>>,
    /// The keys that leaders here have evicted.
    pub(super) evicted: AtomicU64,
}

impl QuotaUsage {
    /// Charges an operation to its user, unless a quota refuses it.
    ///
    /// # Errors
    /// `TooLarge` for a prefix's size, and `Overloaded` for the user's rate.
    pub(super) fn admit(
        &self,
        quotas: &Quotas,
        user: Option<&Arc<str>>,
        execute: &Execute,
    ) -> Result<()> {
        for (prefix, limit) in quotas.refusing() {
            // Only a quota for locks refuses them, because a client that frees space may need one first.
            let mut stores = false;
            let for_locks = prefix.starts_with(LOCKS);
            each_effect(execute, &mut |key, effect| {
                let adds = effect == Effect::Store || effect == Effect::Lock && for_locks;
                stores |= adds && key.starts_with(prefix);
            });
            if stores && self.is_exceeded(prefix, *limit) {
                self.record_refusal(Limited::Prefix(prefix.clone()));
                let message = "the prefix has reached its size quota; delete keys, or raise it with `distkv quota size`";
                return Err(Error::new(Kind::TooLarge, message)
                    .for_reason(Reason::SizeQuota)
                    .with("prefix", prefix.escape_ascii())
                    .with("limit_bytes", limit));
            }
        }
        match user.and_then(|user| Some((user, *quotas.rates.get(&**user)?))) {
            Some((user, limit)) => self.charge(user, limit, execute),
            None => Ok(()),
        }
    }

    fn charge(&self, user: &Arc<str>, limit: u32, execute: &Execute) -> Result<()> {
        let mut operations = 0;
        each_effect(execute, &mut |_, effect| operations += u32::from(effect != Effect::Exempt));
        if operations == 0 {
            return Ok(());
        }
        let now = Instant::now();
        let mut rates = self.rates.lock();
        let limiter = rates.entry(user.clone()).or_insert_with(|| RateLimiter::new(BURST));
        if limiter.ready_at(now) > now {
            self.record_refusal(Limited::User(user.clone()));
            let message = "the user has reached its rate quota; slow down, or raise it with `distkv quota rate`";
            return Err(Error::new(Kind::Overloaded, message)
                .with("user", user)
                .with("limit_per_second", limit));
        }
        limiter.charge(now, Duration::from_secs(operations.into()) / limit.max(1));
        Ok(())
    }

    fn record_refusal(&self, limited: Limited) {
        let mut refusals = self.refusals.lock();
        if refusals.insert(limited, Instant::now()).is_none() {
            refusals.retain(|_, at| at.elapsed() < RECENT);
        }
    }

    /// The users and prefixes whose quotas have refused a request in the last minute.
    pub(super) fn recent_refusals(&self) -> Vec<Limited> {
        let refusals = self.refusals.lock();
        refusals
            .iter()
            .filter(|(_, at)| at.elapsed() < RECENT)
            .map(|refusal| refusal.0.clone())
            .collect()
    }

    /// The last measured size of a prefix with a quota.
    pub(super) fn size(&self, prefix: &[u8]) -> Option<u64> {
        self.sizes.read().get(&xxh3_64(prefix)).copied()
    }

    /// The number of prefixes that refuse writes.
    pub(super) fn exceeded(&self, quotas: &Quotas) -> usize {
        quotas.refusing().filter(|(prefix, limit)| self.is_exceeded(prefix, **limit)).count()
    }

    fn is_exceeded(&self, prefix: &[u8], limit: u64) -> bool {
        self.size(prefix).unwrap_or(0) >= limit
    }

    /// Stops reporting partitions outside `led`. A stalled disk can delay the next measurement indefinitely.
    pub(super) fn keep_own_sizes(&self, led: &BTreeSet<PartitionId>) {
        self.own_sizes.lock().retain_mut(|size| {
            *size = from_parts(size.prefix, parts_of(size).filter(|part| led.contains(&part.0)));
            !size.partitions.is_empty()
        });
    }

    /// Sums this node's sizes and those of the other members. Each partition counts once, although two nodes or none
    /// report it for a while after its leader has changed.
    pub(super) fn update_sizes(&self, quotas: &Quotas, layout: &Layout, others: Vec<PrefixSize>) {
        let now = Instant::now();
        let mut parts = self.parts.lock();
        let mut reported = BTreeMap::new();
        for size in others.iter().chain(self.own_sizes.lock().iter()) {
            for (partition, bytes) in parts_of(size) {
                let least: &mut u64 = reported.entry((size.prefix, partition)).or_insert(bytes);
                *least = bytes.min(*least);
            }
        }
        parts.extend(reported.into_iter().map(|(key, bytes)| (key, (bytes, now))));
        let limited = BTreeSet::from_iter(quotas.sizes.keys().map(|prefix| xxh3_64(prefix)));
        parts.retain(|(prefix, partition), (_, at)| {
            limited.contains(prefix) && layout.is_leaf(*partition) && now - *at < REPORT_TTL
        });
        let mut sums = BTreeMap::<u64, u64>::new();
        for ((prefix, _), (bytes, _)) in parts.iter() {
            let sum = sums.entry(*prefix).or_default();
            *sum = sum.saturating_add(*bytes);
        }
        *self.sizes.write() = sums;
    }

    /// Resets a user's rate limiter once its quota has changed, so that a raised rate applies at once.
    pub(super) fn reset_changed_rates(&self, before: &Quotas, now: &Quotas) {
        let unchanged = |user: &str| {
            now.rates.get(user).is_some_and(|rate| before.rates.get(user) == Some(rate))
        };
        self.rates.lock().retain(|user, _| unchanged(user));
    }
}

/// The size of a prefix as nodes exchange it, from its bytes in each partition.
pub(super) fn prefix_size(
    prefix: &[u8],
    parts: impl IntoIterator<Item = (PartitionId, u64)>,
) -> PrefixSize {
    from_parts(xxh3_64(prefix), parts)
}

fn from_parts(prefix: u64, parts: impl IntoIterator<Item = (PartitionId, u64)>) -> PrefixSize {
    let mut size = PrefixSize { prefix, ..PrefixSize::default() };
    for (partition, bytes) in parts {
        size.bytes = size.bytes.saturating_add(bytes);
        size.partitions.push(partition.0.into());
        size.partition_bytes.push(bytes);
    }
    size
}

fn parts_of(size: &PrefixSize) -> impl Iterator<Item = (PartitionId, u64)> {
    let partitions = size.partitions.iter().map(|partition| PartitionId(*partition as u16));
    partitions.zip(size.partition_bytes.iter().copied())
}

#[cfg(test)]
mod tests {
    use kvcore_rpc::message::execute::Operation;
    use kvcore_rpc::message::{
        Acquire, Batch, Change, Commit, CommitCheck, KeyCheck, commit_check, coordinate::Step,
    };
    use kvcore_types::queue::JobId;

    use super::*;

    fn report(parts: &[(u16, u64)]) -> PrefixSize {
        let parts = parts.iter().map(|(partition, bytes)| (PartitionId(*partition), *bytes));
        prefix_size(b"a/", parts)
    }

    fn batch(changes: &[(&'static str, bool)]) -> Execute {
        let changes = changes.iter().map(|(key, put)| Change {
            key: (*key).into(),
            value: put.then(Default::default),
            add: None,
        });
        let batch = Batch { partition: 0, changes: changes.collect() };
        Execute { operation: Some(Operation::Batch(batch)), ..Execute::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_gets_its_rate_and_one_burst_but_can_always_delete() {
        let usage = QuotaUsage::default();
        let ada = Arc::from("ada");
        let quotas = Quotas { rates: [("ada".into(), 50)].into(), ..Quotas::default() };
        let mut admitted = 0;
        for _ in 0..10_000 {
            admitted += 2 * usize::from(
                usage.admit(&quotas, Some(&ada), &batch(&[("a", true), ("b", true)])).is_ok(),
            );
            usage.admit(&quotas, Some(&ada), &batch(&[("a", false)])).unwrap();
            usage.admit(&quotas, Some(&"bob".into()), &batch(&[("a", true)])).unwrap();
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert_eq!(admitted, 50 * 11);
    }

    #[test]
    fn a_full_prefix_refuses_only_values_under_it() {
        let usage = QuotaUsage::default();
        let quotas = Quotas { sizes: [(b"a/".into(), 100)].into(), ..Quotas::default() };
        *usage.own_sizes.lock() = vec![report(&[(0, 60)])];
        for (others, full) in [(39, false), (40, true), (0, false)] {
            usage.update_sizes(&quotas, &Layout::new(2), vec![report(&[(1, others)])]);
            assert_eq!(
                usage.admit(&quotas, None, &batch(&[("b", true), ("a/1", true)])).is_err(),
                full
            );
            usage.admit(&quotas, None, &batch(&[("b", true), ("a/1", false)])).unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_partition_counts_once_while_leaders_change() {
        let usage = QuotaUsage::default();
        let mut layout = Layout::new(2);
        let quotas = Quotas { sizes: [(b"a/".into(), 100)].into(), ..Quotas::default() };
        let sum = |layout: &Layout, reports: &[&[(u16, u64)]]| {
            usage.update_sizes(
                &quotas,
                layout,
                reports.iter().map(|sizes| report(sizes)).collect(),
            );
            usage.size(b"a/").unwrap()
        };
        assert_eq!(sum(&layout, &[&[(0, 50)], &[(1, 30)]]), 80);
        assert_eq!(sum(&layout, &[&[(0, 50), (1, 30)], &[(1, 30)]]), 80, "two report it");
        assert_eq!(sum(&layout, &[&[(0, 50)]]), 80, "no node reports it");
        tokio::time::advance(REPORT_TTL).await;
        assert_eq!(sum(&layout, &[&[(0, 50)]]), 50, "its keys may have been deleted by now");

        let [left, right] = layout.children(PartitionId(0));
        layout.add(left);
        assert_eq!(sum(&layout, &[&[(0, 50)], &[(left.0, 20), (right.0, 30)]]), 50, "it has split");
    }

    #[test]
    fn a_node_reports_only_what_it_still_leads() {
        let usage = QuotaUsage::default();
        *usage.own_sizes.lock() = vec![report(&[(0, 50), (1, 30)])];
        usage.keep_own_sizes(&[PartitionId(1)].into());
        assert_eq!(*usage.own_sizes.lock(), [report(&[(1, 30)])]);
        usage.keep_own_sizes(&BTreeSet::new());
        assert!(usage.own_sizes.lock().is_empty());
    }

    #[test]
    fn only_empty_locks_are_exempt_except_from_a_lock_quota() {
        for (prefix, key, value, admitted) in [
            ("", "_locks/a", "", true),
            ("", "_locks/a", "holder", false),
            ("_locks/", "_locks/a", "", false),
            ("", "_elections/a", "", false),
            ("", "a", "", false),
        ] {
            let quotas = Quotas { sizes: [(prefix.into(), 0)].into(), ..Quotas::default() };
            let acquire = Acquire { key: key.into(), value: value.into(), ..Acquire::default() };
            let operation = Some(kvcore_rpc::convert::coordinate(Step::Acquire(acquire)));
            let execute = Execute { operation, ..Execute::default() };
            let result = QuotaUsage::default().admit(&quotas, None, &execute);
            assert_eq!(result.is_ok(), admitted, "{prefix} {key} {value}");
        }
    }

    #[test]
    fn a_full_prefix_accepts_only_state_changes_of_existing_jobs() {
        let usage = QuotaUsage::default();
        let quotas = Quotas { sizes: [(b"_".into(), 0)].into(), ..Quotas::default() };
        let admits = |operation| {
            let execute = Execute { operation: Some(operation), ..Execute::default() };
            usage.admit(&quotas, None, &execute).is_ok()
        };
        let [job, other] = [1, 2].map(|id| JobId::new(id, 0, 0).state_key(b"_queues/mail/"));
        for (checked, revision, value, admitted) in [
            (&job, 7, "11", true),
            (&job, 7, "not a state", false),
            (&job, 0, "11", false),
            (&other, 7, "11", false),
        ] {
            let check = commit_check::Check::Key(KeyCheck { key: checked.clone(), revision });
            let writes = vec![Change { key: job.clone(), value: Some(value.into()), add: None }];
            assert!(!admits(Operation::Batch(Batch { partition: 0, changes: writes.clone() })));
            let checks = vec![CommitCheck { check: Some(check) }];
            let commit = Commit { checks, writes, ..Commit::default() };
            assert_eq!(admits(Operation::Commit(commit)), admitted, "{revision} {value}");
        }
    }
}
