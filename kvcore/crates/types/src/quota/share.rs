//! The rule that keeps one caller from using up a shared limit.
//!
//! A caller may use idle capacity, but must leave free an eighth of the limit or twice what it holds, whichever is less.
//! So one caller gets 7/8 at most, and each further one a third of what is left. Replicas apply this rule to replicated
//! tables, so changing it needs a feature level.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ids::NodeId;

/// The caller that a resource is charged to: a hash of its user or, without access control, of its connection.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Owner(pub u32);

impl Owner {
    /// Internal work, and what was stored without an owner. Only the limit itself applies to it.
    pub const NONE: Owner = Owner(0);

    /// The puts of gRPC connections without a user, which are batched together.
    pub const GATEWAY: Owner = Owner(1);

    /// A user, with all its connections and tokens.
    pub fn user(name: &str) -> Owner {
        Owner::hash(0, name.as_bytes())
    }

    /// A connection without a user.
    pub fn connection(peer: SocketAddr) -> Owner {
        Owner::hash(1, peer.to_string().as_bytes())
    }

    /// The process that hosts a node.
    pub fn host(node: NodeId) -> Owner {
        Owner::hash(2, &node.0.to_le_bytes())
    }

    fn hash(kind: u64, name: &[u8]) -> Owner {
        Owner((xxh3_64_with_seed(name, kind) as u32).max(1))
    }
}

/// Whether a caller may hold `held` of a limit, of which all callers then use `total`.
pub fn is_within_share(held: usize, total: usize, limit: usize) -> bool {
    total.saturating_add((limit / 8).min(held.saturating_mul(2))) <= limit
}

/// How much of a resource is in use, in total and by owner.
#[derive(Debug, Default)]
pub struct Shares {
    total: usize,
    held: BTreeMap<Owner, usize>,
}

impl Shares {
    /// The amount that all owners hold.
    pub fn total(&self) -> usize {
        self.total
    }

    /// The amount that one owner holds.
    pub fn held(&self, owner: Owner) -> usize {
        self.held.get(&owner).copied().unwrap_or(0)
    }

    /// Whether `more` would take an owner beyond its share of `limit`. Never for [`Owner::NONE`].
    pub fn would_exceed(&self, owner: Owner, more: usize, limit: usize) -> bool {
        let after = |now: usize| now.saturating_add(more);
        owner != Owner::NONE && !is_within_share(after(self.held(owner)), after(self.total), limit)
    }

    /// Adds to an owner's amount, without checking a limit.
    pub fn add(&mut self, owner: Owner, amount: usize) {
        self.total += amount;
        if owner != Owner::NONE && amount > 0 {
            *self.held.entry(owner).or_default() += amount;
        }
    }

    /// Releases an amount that was added for the same owner.
    pub fn remove(&mut self, owner: Owner, amount: usize) {
        self.total -= amount;
        if let Entry::Occupied(mut held) = self.held.entry(owner) {
            *held.get_mut() -= amount;
            if *held.get() == 0 {
                held.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_caller_leaves_capacity_for_the_next() {
        let mut shares = Shares::default();
        let owners = [1, 2, 3].map(Owner);
        for owner in owners {
            while !shares.would_exceed(owner, 1, 720) {
                shares.add(owner, 1);
            }
        }
        assert_eq!(owners.map(|owner| shares.held(owner)), [630, 30, 20]);
        owners.into_iter().for_each(|owner| shares.remove(owner, shares.held(owner)));
        assert_eq!((shares.total, shares.held.len()), (0, 0));
    }
}
