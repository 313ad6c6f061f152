//! A thin client's links and routes.

use std::sync::OnceLock;

use kvcore_client::{Router, RouterSeed};
use kvcore_rpc::Pool;

/// The connection to one cluster. In a shared store, that to a recovered cluster may follow it. Reading takes no lock,
/// which a fork could leave locked.
pub(in crate::api) struct Connection {
    pub(in crate::api) pool: Pool,
    pub(in crate::api) routes: RouterSeed,
    successor: OnceLock<Box<Connection>>,
}

impl Connection {
    pub(in crate::api) fn new(pool: Pool, router: &Router) -> Connection {
        Connection { pool, routes: RouterSeed::of(router), successor: OnceLock::new() }
    }

    pub(in crate::api) fn latest(&self) -> &Connection {
        self.successor.get().map_or(self, |successor| successor.latest())
    }

    /// Replaces the latest connection, and returns that. Only one task may call it.
    pub(in crate::api) fn replace(&self, successor: Connection) -> &Connection {
        let replaced = self.latest();
        replaced.successor.get_or_init(|| Box::new(successor));
        replaced
    }
}
