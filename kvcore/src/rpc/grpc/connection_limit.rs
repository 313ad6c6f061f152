//! Limits on accepted connections, so that clients cannot use up the descriptors that storage and peers need.
//!
//! The kernel hands out the lowest free descriptor. A socket whose number is among the highest therefore shows that all
//! others are taken, by this node or by its host process. Such a connection is *excess*: it stays only if a node made it.

use std::os::fd::RawFd;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::types::os::{descriptor_limit, reserved_descriptors};
use crate::types::{Error, Kind, Result};

/// Connections that one listener holds, besides the excess ones.
const CONNECTIONS: usize = 4096;
/// Connections that are accepted however many descriptors the host process uses.
const GUARANTEED: usize = 16;

/// The connection slots of one listener.
pub(super) struct Admission {
    regular: Arc<Semaphore>,
    excess: Arc<Semaphore>,
}

/// The slot of one connection.
pub(super) struct Slot {
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    excess: bool,
}

impl Admission {
    pub(super) fn new() -> Admission {
        let excess = Semaphore::new(reserved_descriptors() as usize / 8);
        Admission { regular: Arc::new(Semaphore::new(CONNECTIONS)), excess: Arc::new(excess) }
    }

    /// A slot for an accepted socket; `None` if it must be closed at once.
    pub(super) fn admit(&self, socket: RawFd) -> Option<Slot> {
        let allowed = socket.unsigned_abs()
            < descriptor_limit().saturating_sub(reserved_descriptors())
            || self.regular.available_permits() > CONNECTIONS - GUARANTEED;
        let excess = !allowed || self.regular.available_permits() == 0;
        let permit =
            if excess { &self.excess } else { &self.regular }.clone().try_acquire_owned().ok()?;
        Some(Slot { permit: Mutex::new(Some(permit)), excess })
    }
}

impl Slot {
    /// # Errors
    /// `Overloaded` if a client may not keep this connection.
    pub(super) fn check_client(&self) -> Result<()> {
        if !self.excess {
            return Ok(());
        }
        Err(Error::new(Kind::Overloaded, "the node has too many connections; close idle clients or raise its limit on open files").with("open_files_limit", descriptor_limit()).with("connection_limit", CONNECTIONS))
    }

    /// Frees an excess slot for the next handshake, once its connection has turned out to be a node's.
    pub(super) fn greeted(&self) {
        self.permit.lock().take_if(|_| self.excess);
    }
}
