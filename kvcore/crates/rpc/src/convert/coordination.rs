//! Conversions of TTLs, leases, locks and watch filters.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::coordination::{Coordination, LeaseStep};
use kvcore_types::expiry::{Expiries, Expiry, LeaseId, Ttl};
use kvcore_types::queue::CLAIMED_JOBS;
use kvcore_types::watch::Filter;
use kvcore_types::{Error, Result};

use super::required;
use crate::message::coordinate::Step;
use crate::message::lease_call::Action;
use crate::message::{self, execute, write_expiry};

/// A duration in milliseconds, rounded up.
pub fn millis(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}

/// The operation for a step.
pub fn coordinate(step: Step) -> execute::Operation {
    execute::Operation::Coordinate(message::Coordinate { step: Some(step) })
}

/// The step for an action on a lease.
pub fn lease_call(lease: LeaseId, action: Action) -> Step {
    Step::Lease(message::LeaseCall { lease: lease.0, action: Some(action) })
}

/// Encodes a command; `None` for those that only leaders propose.
pub(super) fn to_wire(command: Coordination) -> Option<execute::Operation> {
    Some(coordinate(match command {
        Coordination::Acquire { key, value, ttl, wait } => Step::Acquire(message::Acquire {
            key,
            value,
            ttl_ms: millis(ttl),
            wait_ms: wait.as_ref().map_or(0, |wait| millis(wait.1).try_into().unwrap_or(u32::MAX)),
            priority: wait.map(|wait| wait.0.into()),
        }),
        Coordination::SetTtl { key, ttl, if_revision } => {
            Step::SetTtl(message::SetTtlRequest { key, ttl_ms: ttl.map(millis), if_revision })
        }
        Coordination::Lease(lease, LeaseStep::Grant(ttl)) => {
            lease_call(lease, Action::GrantMs(millis(ttl)))
        }
        Coordination::Increment { key, by, ttl } => {
            Step::Increment(message::IncrementKeepingTtl { key, by, ttl_ms: ttl.map(millis) })
        }
        Coordination::IncrementWithin { key, by, template, offset } => {
            Step::IncrementWithin(message::IncrementWithin { key, by, template, offset })
        }
        Coordination::Claim { queue, ttl, max_attempts, wait_ms } => {
            let ttl_ms = millis(ttl);
            Step::Claim(message::ClaimJob { queue, ttl_ms, max_attempts, wait_ms, count: 1 })
        }
        Coordination::ClaimMany { queue, ttl, max_attempts, count, wait_ms } => {
            let ttl_ms = millis(ttl);
            let count = count.into();
            Step::Claim(message::ClaimJob { queue, ttl_ms, max_attempts, wait_ms, count })
        }
        _ => return None,
    }))
}

/// Decodes a command, copying its bytes out of the packet.
pub(super) fn from_wire(coordinate: message::Coordinate) -> Result<Coordination> {
    let copy = Bytes::copy_from_slice;
    let duration = Duration::from_millis;
    Ok(match required(coordinate.step, "step")? {
        Step::Acquire(message::Acquire { key, value, ttl_ms, wait_ms, priority }) => {
            let wait =
                priority.map(|priority| Box::new((priority.into(), duration(wait_ms.into()))));
            Coordination::Acquire {
                key: copy(&key),
                value: copy(&value),
                ttl: duration(ttl_ms),
                wait,
            }
        }
        Step::SetTtl(message::SetTtlRequest { key, ttl_ms, if_revision }) => {
            Coordination::SetTtl { key: copy(&key), ttl: ttl_ms.map(duration), if_revision }
        }
        Step::Lease(message::LeaseCall { lease, action: Some(Action::GrantMs(ttl_ms)) }) => {
            Coordination::Lease(LeaseId(lease), LeaseStep::Grant(duration(ttl_ms)))
        }
        Step::Increment(message::IncrementKeepingTtl { key, by, ttl_ms }) => {
            Coordination::Increment { key: copy(&key), by, ttl: ttl_ms.map(duration) }
        }
        Step::IncrementWithin(message::IncrementWithin { key, by, template, offset }) => {
            Coordination::IncrementWithin { key: copy(&key), by, template: copy(&template), offset }
        }
        Step::Claim(message::ClaimJob { queue, ttl_ms, max_attempts, wait_ms, count }) => {
            let queue = copy(&queue);
            let ttl = duration(ttl_ms);
            match count.min(CLAIMED_JOBS.into()) as u16 {
                0 | 1 => Coordination::Claim { queue, ttl, max_attempts, wait_ms },
                count => Coordination::ClaimMany { queue, ttl, max_attempts, count, wait_ms },
            }
        }
        _ => return Err(Error::invalid_argument("the step is not a command")),
    })
}

/// Decodes expiries.
pub fn expiries(all: &[message::WriteExpiry]) -> Expiries {
    let expiries = all.iter().map(|expiry| match expiry.expiry {
        None => Expiry::Never,
        Some(write_expiry::Expiry::TtlMs(ms)) => Expiry::After(Duration::from_millis(ms)),
        Some(write_expiry::Expiry::Lease(lease)) => Expiry::Lease(LeaseId(lease)),
        Some(write_expiry::Expiry::KeepOrTtlMs(0)) => Expiry::Keep,
        Some(write_expiry::Expiry::KeepOrTtlMs(ms)) => Expiry::KeepOr(Duration::from_millis(ms)),
    });
    expiries.collect()
}

/// Encodes expiries.
pub fn expiries_to_wire(expiries: &Expiries) -> Vec<message::WriteExpiry> {
    let all = expiries.iter().map(|expiry| match expiry {
        Expiry::Never => None,
        Expiry::After(ttl) => Some(write_expiry::Expiry::TtlMs(millis(ttl))),
        Expiry::Lease(lease) => Some(write_expiry::Expiry::Lease(lease.0)),
        Expiry::Keep => Some(write_expiry::Expiry::KeepOrTtlMs(0)),
        Expiry::KeepOr(ttl) => Some(write_expiry::Expiry::KeepOrTtlMs(millis(ttl))),
    });
    all.map(|expiry| message::WriteExpiry { expiry }).collect()
}

impl From<Ttl> for message::KeyTtl {
    fn from(Ttl { revision, remaining, leased }: Ttl) -> message::KeyTtl {
        message::KeyTtl { revision, remaining_ms: remaining.map(millis), leased }
    }
}

impl From<message::KeyTtl> for Option<Ttl> {
    fn from(message::KeyTtl { revision, remaining_ms, leased }: message::KeyTtl) -> Option<Ttl> {
        let remaining = remaining_ms.map(Duration::from_millis);
        (revision != 0).then_some(Ttl { revision, remaining, leased })
    }
}

impl From<Filter> for message::WatchFilter {
    fn from(Filter { exact, key }: Filter) -> message::WatchFilter {
        message::WatchFilter { key, exact }
    }
}

impl From<message::WatchFilter> for Filter {
    fn from(message::WatchFilter { key, exact }: message::WatchFilter) -> Filter {
        Filter { exact, key }
    }
}
