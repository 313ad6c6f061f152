//! The stored and transmitted encoding of a Raft membership.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvcore_types::{Error, Kind, NodeId, Result};
use serde::{Deserialize, Serialize};

use super::types::{Location, Membership};

/// The stored form: the voter sets (two during joint consensus) and each replica's node.
#[derive(Serialize, Deserialize)]
struct Stored {
    voters: Vec<BTreeSet<u64>>,
    /// The node of each replica.
    homes: BTreeMap<u64, NodeId>,
}

pub(super) fn encode(membership: &Membership) -> Result<Bytes> {
    let stored = Stored {
        voters: membership.get_joint_config().clone(),
        homes: membership.nodes().map(|(id, location)| (*id, location.node)).collect(),
    };
    postcard::to_stdvec(&stored)
        .map(Bytes::from)
        .map_err(|error| Error::internal("membership cannot be encoded").because(error))
}

pub(super) fn decode(bytes: &[u8]) -> Result<Membership> {
    let bad = || Error::new(Kind::Corruption, "stored membership does not parse");
    let stored: Stored = postcard::from_bytes(bytes).map_err(|error| bad().because(error))?;
    if stored.voters.is_empty() && stored.homes.is_empty() {
        return Ok(Membership::default());
    }
    let locations: BTreeMap<u64, Location> =
        stored.homes.into_iter().map(|(id, node)| (id, Location { node })).collect();
    Membership::new(stored.voters, locations).map_err(|error| bad().because(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn membership_round_trips() {
        let locations: BTreeMap<u64, Location> = [(1, 11), (2, 12), (3, 13)]
            .map(|(id, node)| (id, Location { node: NodeId(node) }))
            .into();
        let joint = vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 3])];
        let membership = Membership::new(joint, locations).unwrap();
        assert_eq!(decode(&encode(&membership).unwrap()).unwrap(), membership);
        let empty = Membership::default();
        assert_eq!(decode(&encode(&empty).unwrap()).unwrap(), empty);
    }

    #[test]
    fn corruption_is_an_error() {
        assert_eq!(decode(&[7, 7, 7]).unwrap_err().kind(), Kind::Corruption);
    }
}
