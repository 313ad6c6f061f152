//! Certificates for test nodes, and the credentials that the harness presents to them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kvcore::api::TlsConfig;
use parking_lot::Mutex;

use crate::cli::distkv;
use crate::node::TestNode;

/// The root user's TLS directory for each address with TLS. No address is given out twice.
static SECURED: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());

/// A certificate authority with one certificate for all nodes and one for the root user.
pub struct Authority(PathBuf);

impl Authority {
    /// Creates the files under `dir`.
    ///
    /// # Panics
    /// If `distkv certs` fails.
    pub fn new(dir: &Path) -> Authority {
        let [ca, node, root] =
            ["ca", "node", "root"].map(|name| dir.join(name).display().to_string());
        distkv(&["certs", "ca", &ca]).ok();
        distkv(&["certs", "node", "127.0.0.1", "--ca", &ca, "--out", &node]).ok();
        distkv(&["certs", "client", "root", "--ca", &ca, "--out", &root]).ok();
        Authority(dir.into())
    }

    /// The flag that gives a node its certificate.
    pub fn node_flag(&self) -> String {
        format!("--tls-dir={}", self.0.join("node").display())
    }

    /// Makes the harness connect to this node as the root user.
    pub fn secure(&self, node: TestNode) -> TestNode {
        SECURED.lock().insert(node.address.clone(), self.0.join("root"));
        node
    }
}

/// The TLS files for the cluster at these comma-separated addresses.
pub(crate) fn client_files(endpoints: &str) -> TlsConfig {
    let secured = SECURED.lock();
    let dir = endpoints.split(',').find_map(|address| secured.get(address));
    dir.map(TlsConfig::in_dir).unwrap_or_default()
}
