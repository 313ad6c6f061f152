//! The effect of an operation on each of its keys, for quotas and sampling.
#![deny(clippy::wildcard_enum_match_arm)]

use std::cell::LazyCell;
use std::collections::BTreeSet;

use crate::rpc::message::commit_check::Check;
use crate::rpc::message::coordinate::Step;
use crate::rpc::message::execute::Operation;
use crate::rpc::message::lease_call::Action;
use crate::rpc::message::{Change, CommitCheck, Execute, Reserve, Scan};
use crate::types::command::integer;
use crate::types::expiry::{Fence, LOCKS};
use crate::types::queue::{JobId, JobState};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    Read,
    /// Stores a value, which may be an election's or the record of a lock's holder.
    Store,
    /// Acquires a lock without a value.
    Lock,
    /// Grants a lease, or changes an expiry or the state of an existing job.
    Coordinate,
    /// Deletes a key, or renews or ends what its caller already holds. No quota refuses this.
    Exempt,
}

/// Visits the keys of a client's operation. A scan has its start as its key, and an operation without keys the empty one.
pub(crate) fn each_effect(execute: &Execute, visit: &mut dyn FnMut(&[u8], Effect)) {
    let Some(operation) = &execute.operation else { return };
    match operation {
        Operation::Get(it) => visit(&it.key, Effect::Read),
        Operation::GetMany(it) => it.keys.iter().for_each(|key| visit(key, Effect::Read)),
        Operation::Scan(it) => of_scan(it, visit),
        Operation::ReadBatch(it) => {
            it.keys.iter().for_each(|key| visit(key, Effect::Read));
            it.scans.iter().for_each(|scan| of_scan(scan, visit));
        }
        Operation::Put(it) => visit(&it.key, Effect::Store),
        Operation::Increment(it) => visit(&it.key, Effect::Store),
        Operation::Delete(it) => visit(&it.key, Effect::Exempt),
        Operation::Batch(it) => of_changes(&it.changes, &[], visit),
        Operation::Commit(it)
        | Operation::CommitExpiring(it)
        | Operation::CommitKeeping(it)
        | Operation::BatchExpiring(it) => {
            of_changes(&it.writes, &it.checks, visit);
        }
        // This releases a reservation, which others may be waiting for.
        Operation::Reserve(Reserve { commit: Some(it), .. })
            if it.checks.is_empty() && it.writes.is_empty() => {}
        Operation::Reserve(_) | Operation::Validate(_) => visit(&[], Effect::Read),
        Operation::Coordinate(it) => it.step.iter().for_each(|step| of_step(step, visit)),
        // A participant's writes were admitted with their commit. A restore that is refused halfway leaves the cluster closed.
        Operation::Participate(_) | Operation::Restore(_) => {}
    }
}

fn of_scan(scan: &Scan, visit: &mut dyn FnMut(&[u8], Effect)) {
    visit(&scan.start, if scan.deleting && scan.keys_only { Effect::Exempt } else { Effect::Read });
}

fn of_changes(changes: &[Change], checks: &[CommitCheck], visit: &mut dyn FnMut(&[u8], Effect)) {
    if changes.is_empty() {
        visit(&[], Effect::Read);
    }
    let existing = LazyCell::new(|| BTreeSet::from_iter(checks.iter().filter_map(existing_key)));
    for change in changes {
        let effect = match &change.value {
            None => Effect::Exempt,
            // A consumer must be able to return its job to a full queue.
            Some(value)
                if is_job_state(&change.key, value) && existing.contains(&change.key[..]) =>
            {
                Effect::Coordinate
            }
            Some(_) => Effect::Store,
        };
        visit(&change.key, effect);
    }
}

/// The key that must exist for this check to hold.
fn existing_key(check: &CommitCheck) -> Option<&[u8]> {
    match check.check.as_ref()? {
        Check::Key(it) => (it.revision != 0).then_some(&it.key[..]),
        Check::Range(_) => None,
    }
}

fn is_job_state(key: &[u8], value: &[u8]) -> bool {
    JobId::of_state_key(key).is_some() && integer(value).and_then(JobState::decode).is_some()
}

/// Whether a conditional change of this key's TTL renews a lock or a claim.
fn is_renewable(key: &[u8]) -> bool {
    Fence::is_lock_key(key) || JobId::of_state_key(key).is_some()
}

fn of_step(step: &Step, visit: &mut dyn FnMut(&[u8], Effect)) {
    match step {
        Step::Acquire(it) if it.value.is_empty() && it.key.starts_with(LOCKS) => {
            visit(&it.key, Effect::Lock)
        }
        Step::Acquire(it) => visit(&it.key, Effect::Store),
        Step::Claim(it) => visit(&it.queue, Effect::Coordinate),
        Step::SetTtl(it) if it.if_revision.is_some() && is_renewable(&it.key) => {
            visit(&it.key, Effect::Exempt)
        }
        Step::SetTtl(it) => visit(&it.key, Effect::Coordinate),
        Step::Lease(it) if matches!(it.action, Some(Action::GrantMs(_))) => {
            visit(&[], Effect::Coordinate)
        }
        Step::Lease(_) => visit(&[], Effect::Exempt),
        Step::Increment(it) => visit(&it.key, Effect::Store),
        Step::IncrementWithin(it) => visit(&it.key, Effect::Store),
        Step::ReadTtls(it) => it.keys.iter().for_each(|key| visit(key, Effect::Read)),
        Step::InspectQueue(it) => visit(&it.queue, Effect::Read),
        Step::Subscribe(it) => it.filter.iter().for_each(|filter| visit(&filter.key, Effect::Read)),
        // Polls have their own rate limit.
        Step::Poll(_) | Step::Declare(_) | Step::Recall(_) | Step::RenewCacheLease(_) => {}
    }
}
