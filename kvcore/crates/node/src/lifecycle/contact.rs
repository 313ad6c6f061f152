//! What a node has learned by probing one address.

use std::net::IpAddr;

use kvcore_rpc::Probed;
use kvcore_types::{Reason, Result};

/// The result of probing one address.
pub(super) struct Contact {
    /// Where to dial it.
    pub(super) address: String,
    /// The DNS record that was probed.
    pub(super) ip: Option<IpAddr>,
    pub(super) probe: Result<Probed>,
    /// Whether it was found through a name that may stand for several nodes.
    pub(super) shares_name: bool,
}

impl Contact {
    /// Whether nothing answers there. A node that refuses the credentials does answer, and a slow lookup may yet find one.
    pub(super) fn is_dead(&self) -> bool {
        self.probe
            .as_ref()
            .is_err_and(|error| !error.kind().is_denial() && !error.is_for(Reason::SlowLookup))
    }
}
