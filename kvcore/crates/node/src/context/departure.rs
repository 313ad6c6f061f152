//! Why a node has stopped serving by itself.

use kvcore_types::{Error, Kind, Result};
use tokio::sync::watch;

/// Holds `None` while the node serves. Sending a reason stops it.
pub type Departed = watch::Sender<Option<Departure>>;

/// Why a node has stopped serving without being closed.
#[derive(Clone, Debug)]
pub enum Departure {
    /// It is no longer a member.
    Removed,
    /// Its log or its cluster metadata is corrupt. The other members treat it as dead.
    Damaged(String),
}

impl Departure {
    /// The result for callers that wait for the node to stop.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn outcome(&self) -> Result<()> {
        match self {
            Departure::Removed => Ok(()),
            Departure::Damaged(what) => Err(Error::new(Kind::Corruption, what.clone())),
        }
    }
}
