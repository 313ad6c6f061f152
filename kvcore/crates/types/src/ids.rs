//! Identifiers. Each has its own type, so a node id cannot be passed as a replica id.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::error::Error;
use super::limits::PARTITION_IDS;
pub use super::value::Revision;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty), $show:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, $show, self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "(", $show, ")"), self.0)
            }
        }
    };
}

id!(
    /// A node's id: random, generated once and stored in the data directory. It survives address
    /// changes. Shown as 16 hexadecimal digits.
    NodeId(u64),
    "{:016x}"
);
id!(
    /// A cluster's id: random, generated at bootstrap, and carried by every link and data
    /// directory. Shown as 32 hexadecimal digits.
    ClusterId(u128),
    "{:032x}"
);
id!(
    /// A partition's number, which stands for one range of the token space. A split creates two new numbers.
    PartitionId(u16),
    "{}"
);
id!(
    /// One placement of one replica, issued by metadata and never used again. It is Raft's node id,
    /// and it tags log records, stored partitions and frames: a removed or wiped replica can never
    /// come back under an old identity.
    ReplicaId(u64),
    "{}"
);
id!(
    /// The version of the placement table: +1 for each committed change.
    Epoch(u64),
    "{}"
);
id!(
    /// One client's identity for exactly-once writes: random.
    SessionId(u64),
    "{:016x}"
);

macro_rules! parse_hex {
    ($name:ident, $inner:ty, $what:literal) => {
        impl FromStr for $name {
            type Err = Error;

            fn from_str(text: &str) -> Result<Self, Error> {
                <$inner>::from_str_radix(text, 16).map($name).map_err(|_| {
                    Error::invalid_argument(concat!($what, " is not hexadecimal"))
                        .with("value", text)
                })
            }
        }
    };
}

parse_hex!(NodeId, u64, "node id");
parse_hex!(ClusterId, u128, "cluster id");

/// One Raft group: the cluster's single metadata group, or the group of one partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum GroupId {
    /// Decides members, placement and moves; every node is a member of it.
    Metadata,
    /// Holds the keys of one partition.
    Partition(PartitionId),
}

impl GroupId {
    const METADATA: u32 = u32::MAX;

    /// The group's number on the wire and on disk: the partition's, or `u32::MAX` for metadata.
    pub fn number(self) -> u32 {
        match self {
            GroupId::Metadata => Self::METADATA,
            GroupId::Partition(partition) => u32::from(partition.0),
        }
    }

    /// The partition, unless this is the metadata group.
    pub fn partition(self) -> Option<PartitionId> {
        match self {
            GroupId::Metadata => None,
            GroupId::Partition(partition) => Some(partition),
        }
    }

    /// The group with that number, if the number is valid.
    pub fn from_number(number: u32) -> Option<GroupId> {
        if number == Self::METADATA {
            return Some(GroupId::Metadata);
        }
        let partition = u16::try_from(number).ok().filter(|number| *number < PARTITION_IDS);
        partition.map(|partition| GroupId::Partition(PartitionId(partition)))
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GroupId::Metadata => f.write_str("metadata"),
            GroupId::Partition(partition) => write!(f, "partition {partition}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn hexadecimal_ids_round_trip() {
        let node = NodeId(0x00ab_cdef_0123_4567);
        assert_eq!(node.to_string(), "00abcdef01234567");
        assert_eq!(node.to_string().parse::<NodeId>().unwrap(), node);
        let error = "xyz".parse::<ClusterId>().unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
    }

    #[test]
    fn group_numbers_round_trip() {
        for group in [GroupId::Metadata, GroupId::Partition(PartitionId(16_383))] {
            assert_eq!(GroupId::from_number(group.number()), Some(group));
        }
        for none in [16_384, 65_535, 70_000] {
            assert_eq!(GroupId::from_number(none), None);
        }
    }
}
