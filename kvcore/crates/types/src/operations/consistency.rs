//! Read consistency levels, and which replicas may serve a read.

use crate::error::{Error, Kind, Result};

/// The consistency level of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Consistency {
    /// Sees every write acknowledged before the read began. The leader confirms its leadership with
    /// a quorum (ReadIndex; Ongaro's thesis, section 6.4).
    #[default]
    Linearizable,
    /// The leader skips the quorum round trip while it holds a lease (section 6.4.1). Linearizable
    /// as long as the nodes' clocks run at nearly the same rate. A node with `local_reads` answers
    /// from its own replica, also as a follower.
    Lease,
    /// Reads the applied state of any replica, and works without a quorum. The result may be out of
    /// date, and a later read from another replica may return an older value.
    Stale,
}

impl Consistency {
    /// The level's number on the wire.
    pub fn number(self) -> u32 {
        match self {
            Consistency::Linearizable => 0,
            Consistency::Lease => 1,
            Consistency::Stale => 2,
        }
    }

    /// The level with this wire number.
    ///
    /// # Errors
    /// `Unsupported` for one that this version does not know.
    pub fn from_number(number: u32) -> Result<Consistency> {
        match number {
            0 => Ok(Consistency::Linearizable),
            1 => Ok(Consistency::Lease),
            2 => Ok(Consistency::Stale),
            _ => Err(Error::new(
                Kind::Unsupported,
                "this version does not support the consistency level",
            )
            .with("consistency", number)),
        }
    }
}

/// A read's consistency level and replica preference.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Freshness {
    /// The consistency level.
    pub consistency: Consistency,
    /// Lets a follower serve the read: it gets the read index from the leader, and the value locally. Any replica may
    /// serve a stale read regardless.
    pub nearest: bool,
    /// The caller validates the result later, so a leader need not confirm its leadership for a linearizable read. If it
    /// does not, it reports the level `Lease`.
    pub tentative: bool,
}

impl Freshness {
    /// Whether a follower may serve the read.
    pub fn anywhere(self) -> bool {
        self.nearest || self.consistency == Consistency::Stale
    }
}
