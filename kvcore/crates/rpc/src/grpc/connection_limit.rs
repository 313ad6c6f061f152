//! Limits on accepted connections, so that clients cannot use up the descriptors that storage and peers need.
//!
//! The kernel hands out the lowest free descriptor. A socket whose number is among the highest therefore shows that all
//! others are taken, by this node or by its host process. Such a connection is *excess*: it stays only if a node made it.

use std::os::fd::RawFd;
use std::sync::Arc;

use kvcore_runtime::os::{descriptor_limit, reserved_descriptors};
use kvcore_types::{Budget, Error, Kind, MemoryPermit, Owner, Result};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Connections that one listener holds, besides the excess ones.
const MAX_CONNECTIONS: usize = 4096;
/// Connections that are accepted however many descriptors the host process uses.
const GUARANTEED: usize = 16;

/// The connection slots of one listener.
pub(super) struct ConnectionLimiter {
    regular: Arc<Semaphore>,
    excess: Arc<Semaphore>,
    /// Counts the connections of each user.
    users: Budget,
}

/// The slot of one connection.
pub(super) struct Slot {
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    excess: bool,
    users: Budget,
    charged: Mutex<Option<MemoryPermit>>,
}

impl ConnectionLimiter {
    pub(super) fn new() -> ConnectionLimiter {
        let excess = Semaphore::new(reserved_descriptors() as usize / 8);
        let available = descriptor_limit().saturating_sub(reserved_descriptors()) as usize;
        let users = Budget::new(available.clamp(GUARANTEED, MAX_CONNECTIONS));
        ConnectionLimiter {
            users,
            regular: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            excess: Arc::new(excess),
        }
    }

    /// A slot for an accepted socket; `None` if it must be closed at once.
    pub(super) fn admit(&self, socket: RawFd) -> Option<Slot> {
        let allowed = socket.unsigned_abs()
            < descriptor_limit().saturating_sub(reserved_descriptors())
            || self.regular.available_permits() > MAX_CONNECTIONS - GUARANTEED;
        let excess = !allowed || self.regular.available_permits() == 0;
        let permit =
            if excess { &self.excess } else { &self.regular }.clone().try_acquire_owned().ok()?;
        Some(Slot {
            permit: Mutex::new(Some(permit)),
            excess,
            users: self.users.clone(),
            charged: Mutex::default(),
        })
    }
}

impl Slot {
    /// Counts the connection in the share of its first user.
    ///
    /// # Errors
    /// `Overloaded` if that share is used up.
    pub(super) fn charge(&self, user: Owner) -> Result<()> {
        let mut charged = self.charged.lock();
        if charged.is_none() {
            *charged = Some(self.users.take_for(user, 1).map_err(|_| {
                let message = "this user has too many connections to the node; close idle clients";
                Error::new(Kind::Overloaded, message).with("connection_limit", self.users.limit())
            })?);
        }
        Ok(())
    }

    /// # Errors
    /// `Overloaded` if a client may not keep this connection.
    pub(super) fn check_client(&self) -> Result<()> {
        if !self.excess {
            return Ok(());
        }
        let message = "the node has too many connections; close idle clients or raise its limit on open files";
        Err(Error::new(Kind::Overloaded, message)
            .with("open_files_limit", descriptor_limit())
            .with("connection_limit", MAX_CONNECTIONS))
    }

    /// Frees an excess slot for the next handshake, once its connection has turned out to be a node's.
    pub(super) fn mark_established(&self) {
        self.permit.lock().take_if(|_| self.excess);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_cannot_take_every_connection() {
        let limiter = ConnectionLimiter { users: Budget::new(64), ..ConnectionLimiter::new() };
        let connect = |user| limiter.admit(3).filter(|slot| slot.charge(Owner(user)).is_ok());
        let mut held: Vec<_> = std::iter::from_fn(|| connect(1)).collect();
        assert_eq!(held.len(), 56);
        assert!(connect(2).is_some());
        held.pop().unwrap().charge(Owner(1)).unwrap();
        assert!(connect(1).is_some());
    }
}
