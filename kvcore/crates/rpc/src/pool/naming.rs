//! The cluster name in handshakes.
//!
//! A node without a name adopts that of the nodes that it is linked to, for as long as those links last. So a cluster has
//! one name while a deploy adds it, and none after a rollback. An adopted name is never passed on over a link.

use std::sync::{Arc, Weak};

use kvcore_types::Result;
use kvcore_types::config::cluster_name;

use super::Pool;
use crate::message::Hello;

/// Held by each link to a named node.
pub(super) type AdoptedName = Option<Arc<String>>;

#[derive(Default)]
pub(super) struct Naming {
    pub(super) given: Option<String>,
    adopted: Weak<String>,
}

impl Naming {
    pub(super) fn current(&self) -> Option<String> {
        self.given.clone().or_else(|| self.adopted.upgrade().as_deref().cloned())
    }

    /// Refuses a peer with another name. `dialed` is whether this side has opened the connection.
    pub(super) fn check(&self, hello: &Hello, dialed: bool) -> Result<()> {
        let ours = self.current();
        let theirs = name_in(hello)?;
        match dialed {
            true => cluster_name::check(ours.as_deref(), theirs),
            false => cluster_name::check(theirs, ours.as_deref()),
        }
    }

    /// Adopts the name of a node that has passed the check, until the result is dropped.
    pub(super) fn adopt(&mut self, theirs: String) -> AdoptedName {
        if theirs.is_empty() {
            return None;
        }
        let name = self.adopted.upgrade().unwrap_or_else(|| Arc::new(theirs));
        self.adopted = Arc::downgrade(&name);
        Some(name)
    }
}

pub(super) fn name_in(hello: &Hello) -> Result<Option<&str>> {
    match hello.cluster_name.as_str() {
        "" => Ok(None),
        name => cluster_name::validate(name).map(|()| Some(name)),
    }
}

impl Pool {
    /// Sets `cluster_name`. Call it before the first link.
    pub fn set_cluster_name(&self, name: Option<String>) {
        self.0.naming.lock().given = name;
    }

    /// The name that was set or adopted.
    pub fn cluster_name(&self) -> Option<String> {
        self.0.naming.lock().current()
    }
}
