//! The effect of an operation on each of its keys, for quotas and sampling.
#![deny(clippy::wildcard_enum_match_arm)]

use std::cell::LazyCell;
use std::collections::BTreeSet;

use kvcore_types::command::integer;
use kvcore_types::expiry::{Fence, LOCKS};
use kvcore_types::queue::{JobId, JobState};

use crate::message::commit_check::Check;
use crate::message::coordinate::Step;
use crate::message::execute::Operation;
use crate::message::lease_call::Action;
use crate::message::{Change, CommitCheck, Execute, Reserve, Scan};

/// What a request does to a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// It reads the key.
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
pub fn each_effect(execute: &Execute, visit: &mut dyn FnMut(&[u8], Effect)) {
    let Some(operation) = &execute.operation else { return };
    match operation {
        Operation::Get(request) => visit(&request.key, Effect::Read),
        Operation::GetMany(request) => request.keys.iter().for_each(|key| visit(key, Effect::Read)),
        Operation::Scan(request) => of_scan(request, visit),
        Operation::ReadBatch(request) => {
            request.keys.iter().for_each(|key| visit(key, Effect::Read));
            request.scans.iter().for_each(|scan| of_scan(scan, visit));
        }
        Operation::Put(request) => visit(&request.key, Effect::Store),
        Operation::Increment(request) => visit(&request.key, Effect::Store),
        Operation::Delete(request) => visit(&request.key, Effect::Exempt),
        Operation::Batch(request) => of_changes(&request.changes, &[], visit),
        Operation::Commit(request)
        | Operation::CommitExpiring(request)
        | Operation::CommitKeeping(request)
        | Operation::CommitAdding(request)
        | Operation::BatchExpiring(request) => {
            of_changes(&request.writes, &request.checks, visit);
        }
        // This releases a reservation, which others may be waiting for.
        Operation::Reserve(Reserve { commit: Some(request), .. })
            if request.checks.is_empty() && request.writes.is_empty() => {}
        Operation::Reserve(_) | Operation::Validate(_) => visit(&[], Effect::Read),
        Operation::Coordinate(request) => request.step.iter().for_each(|step| of_step(step, visit)),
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
            _ if change.add.is_some() => Effect::Store,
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
        Check::Key(check) => (check.revision != 0).then_some(&check.key[..]),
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
        Step::Acquire(step) if step.value.is_empty() && step.key.starts_with(LOCKS) => {
            visit(&step.key, Effect::Lock)
        }
        Step::Acquire(step) => visit(&step.key, Effect::Store),
        Step::Claim(step) => visit(&step.queue, Effect::Coordinate),
        Step::SetTtl(step) if step.if_revision.is_some() && is_renewable(&step.key) => {
            visit(&step.key, Effect::Exempt)
        }
        Step::SetTtl(step) => visit(&step.key, Effect::Coordinate),
        Step::Lease(step) if matches!(step.action, Some(Action::GrantMs(_))) => {
            visit(&[], Effect::Coordinate)
        }
        Step::Lease(_) => visit(&[], Effect::Exempt),
        Step::Increment(step) => visit(&step.key, Effect::Store),
        Step::IncrementWithin(step) => visit(&step.key, Effect::Store),
        Step::ReadTtls(step) => step.keys.iter().for_each(|key| visit(key, Effect::Read)),
        Step::InspectQueue(step) => visit(&step.queue, Effect::Read),
        Step::Subscribe(step) => {
            step.filter.iter().for_each(|filter| visit(&filter.key, Effect::Read))
        }
        // Polls have their own rate limit.
        Step::Poll(_) | Step::Declare(_) | Step::Recall(_) | Step::RenewCacheLease(_) => {}
    }
}
