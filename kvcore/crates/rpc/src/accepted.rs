//! The registry of accepted connections, used to list and close client connections.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Longer process names are truncated.
const NAME_CHARS: usize = 80;

/// One open connection.
#[derive(Debug)]
pub struct Accepted {
    id: u64,
    address: SocketAddr,
    opened: Instant,
    /// Set once the peer is identified as a client.
    client: OnceLock<ClientDetails>,
    requests: AtomicU64,
    close: Notify,
}

#[derive(Debug)]
pub struct ClientDetails {
    /// The first user that has authenticated on it.
    pub user: Option<Arc<str>>,
    /// The name that the client has claimed for its process.
    pub process: Option<String>,
    /// Whether it carries a link, as opposed to public RPCs.
    pub link: bool,
}

impl Accepted {
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    pub fn client(&self) -> Option<&ClientDetails> {
        self.client.get()
    }

    /// The client's process if it has named one, or else its address.
    pub fn name(&self) -> String {
        let process = self.client().and_then(|client| client.process.clone());
        process.unwrap_or_else(|| self.address.to_string())
    }

    pub fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    pub fn count_request(&self) {
        self.requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Asks the listener to close the connection.
    pub fn close(&self) {
        self.close.notify_one();
    }

    pub(super) async fn closing(&self) {
        self.close.notified().await;
    }

    /// Marks the connection as a client's. Only the first call counts.
    pub(super) fn identify(&self, user: Option<&Arc<str>>, process: &str, link: bool) {
        self.client.get_or_init(|| {
            let safe =
                |c: char| if c.is_ascii_alphanumeric() || "-_.@".contains(c) { c } else { '_' };
            let name: String = process.chars().take(NAME_CHARS).map(safe).collect();
            // Without the separator, a name could pass for another client's address.
            ClientDetails { user: user.cloned(), process: name.contains('@').then_some(name), link }
        });
    }
}

impl PartialEq for Accepted {
    fn eq(&self, other: &Accepted) -> bool {
        self.id == other.id
    }
}

impl Eq for Accepted {}

impl Hash for Accepted {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.id.hash(state);
    }
}

/// The open connections of a listener, whose limits bound their number.
#[derive(Default)]
pub(super) struct Registry {
    open: Mutex<BTreeMap<u64, Arc<Accepted>>>,
    next_id: AtomicU64,
}

/// Keeps a connection in the registry until it is dropped.
pub(super) struct Registered<'a> {
    registry: &'a Registry,
    pub(super) accepted: Arc<Accepted>,
}

impl Registry {
    pub(super) fn add(&self, address: SocketAddr) -> Registered<'_> {
        let accepted = Arc::new(Accepted {
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            address: SocketAddr::new(address.ip().to_canonical(), address.port()),
            opened: Instant::now(),
            client: OnceLock::new(),
            requests: AtomicU64::default(),
            close: Notify::new(),
        });
        self.open.lock().insert(accepted.id, accepted.clone());
        Registered { registry: self, accepted }
    }

    pub(super) fn len(&self) -> usize {
        self.open.lock().len()
    }

    pub(super) fn clients(&self) -> Vec<Arc<Accepted>> {
        self.open
            .lock()
            .values()
            .filter(|connection| connection.client().is_some())
            .cloned()
            .collect()
    }
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.registry.open.lock().remove(&self.accepted.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claimed_name_stays_plain_text_and_cannot_be_an_address() {
        let registry = Registry::default();
        for (claimed, name) in [("7@web\x1b[2J\n", "7@web__2J_"), ("10.0.0.9", "10.0.0.1:5")] {
            let registered = registry.add("[::ffff:10.0.0.1]:5".parse().unwrap());
            assert!(registry.clients().is_empty());
            registered.accepted.identify(None, claimed, true);
            assert_eq!(registry.clients()[0].name(), name);
        }
        assert_eq!(registry.len(), 0);
    }
}
