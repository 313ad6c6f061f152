//! Which keys a mutation may change, so that reads of other keys need not wait for it.

use super::command::Mutation;
use super::coordination::{Coordination, RestoreStep};
use super::transaction::Access;
use crate::key_groups::QUEUES;
use crate::{Bug, Token, injected};

/// The hash of all keys of queues, because a claim does not name the keys that it changes.
pub const QUEUE_KEYS: u64 = 0;

/// Identifies a key in read leases. A collision only causes a needless wait or invalidation. Part of the wire protocol.
pub fn key_hash(key: &[u8]) -> u64 {
    if key.starts_with(QUEUES) { QUEUE_KEYS } else { Token::of(key).0 }
}

impl<B: AsRef<[u8]>> Mutation<B> {
    /// The hashes of the keys whose value, expiry or write lock it may change; `None` if it concerns all keys.
    ///
    /// Resolving a transaction has none: its keys have been locked since the prepare, and reads wait for locks.
    pub fn changed_keys(&self) -> Option<Vec<u64>> {
        let command = match self {
            Mutation::Coordinate(command) => command,
            Mutation::Prepare { .. } if injected(Bug::UnannouncedPrepare) => return Some(vec![]),
            _ => {
                let written = self.accesses().filter(|access| matches!(access, Access::Write(_)));
                return Some(written.filter_map(Access::key).map(key_hash).collect());
            }
        };
        match command {
            Coordination::SetTtl { .. } if injected(Bug::UnannouncedTtl) => Some(vec![]),
            Coordination::Seal(_) if injected(Bug::UnannouncedSeal) => Some(vec![]),
            Coordination::Declare(_) if injected(Bug::UnannouncedFence) => Some(vec![]),
            Coordination::Acquire { key, .. }
            | Coordination::SetTtl { key, .. }
            | Coordination::Increment { key, .. }
            | Coordination::IncrementWithin { key, .. } => Some(vec![key_hash(key.as_ref())]),
            Coordination::Evict(keys) => {
                Some(keys.iter().map(|(key, _)| key_hash(key.as_ref())).collect())
            }
            Coordination::Expire { keys, .. } => {
                Some(keys.iter().map(|key| key_hash(key.as_ref())).collect())
            }
            Coordination::Claim { .. } | Coordination::ClaimMany { .. } => Some(vec![QUEUE_KEYS]),
            Coordination::Lease(..)
            | Coordination::Subscribe { .. }
            | Coordination::Unsubscribe(_)
            | Coordination::CancelSplit(_)
            | Coordination::Restore(
                _,
                RestoreStep::Check | RestoreStep::Freeze(_) | RestoreStep::Thaw,
            ) => Some(vec![]),
            Coordination::Restore(..) | Coordination::Seal(_) | Coordination::Declare(_) => None,
            // No holder of a read lease may answer without having applied it.
            Coordination::Stop(_) => None,
        }
    }
}
