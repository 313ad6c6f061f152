//! Refuses links to processes of releases that this one cannot work with.
//!
//! Probes are answered whatever the version, so that the prober does not take a running cluster for absent and create another.

use std::sync::atomic::Ordering;

use kvcore_types::release::{Release, UPGRADE_PATH};
use kvcore_types::{Error, Kind, Result};

use super::{Inner, Pool};
use crate::message::Hello;

impl Inner {
    /// Both sides may show the error, so it names each by its version.
    pub(super) fn check_version(&self, theirs: &Hello) -> Result<()> {
        let is_node = theirs.node != 0;
        let needs_this_release = is_node && self.refuses_previous_release.load(Ordering::Relaxed);
        let oldest = if needs_this_release { Release::FULL_STOP } else { Release::PREVIOUS };
        if theirs.probe || Release::of(&theirs.version).is_none_or(|release| release >= oldest) {
            return Ok(());
        }
        let old = &theirs.version;
        let new = env!("CARGO_PKG_VERSION");
        let message = if needs_this_release {
            format!(
                "a node of version {old} cannot be part of a cluster that has the feature level of {new}; upgrade that node too"
            )
        } else if is_node {
            format!("a node of version {old} is too old for version {new}; {UPGRADE_PATH}")
        } else {
            format!(
                "a client of version {old} is too old for a node of version {new}; upgrade the client to {oldest} or later"
            )
        };
        Err(Error::new(Kind::Unsupported, message))
    }
}

impl Pool {
    /// From now on, refuses nodes before [`Release::FULL_STOP`].
    pub fn refuse_previous_release(&self) {
        self.0.refuses_previous_release.store(true, Ordering::Relaxed);
    }

    /// Whether this node refuses peers of the previous release.
    pub fn refuses_previous_release(&self) -> bool {
        self.0.refuses_previous_release.load(Ordering::Relaxed)
    }
}
