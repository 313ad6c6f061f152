//! The file in a node's data directory that carries its revocation lists across restarts. All calls block.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use kvcore_runtime::os::replace_file;
use kvcore_types::Result;

use super::crl::Crl;
use super::pem::{invalid, invalid_because};

/// The file, and the lists that it holds.
pub(super) struct RememberedFile {
    path: PathBuf,
    pub(super) saved: Vec<Arc<Crl>>,
}

impl RememberedFile {
    pub(super) fn open(path: PathBuf) -> Result<RememberedFile> {
        const UNREADABLE: &str = "cannot read the revocation lists that this node has saved; \
                                  install the latest ca.crl, then delete this file";
        let saved = match fs::read(&path) {
            Ok(pem) => Crl::parse_all(&path, &pem).map_err(|_| invalid(&path, UNREADABLE))?,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(invalid_because(&path, UNREADABLE)(error)),
        };
        Ok(RememberedFile { path, saved })
    }

    /// Writes the lists durably, unless the file has them.
    pub(super) fn save(&mut self, lists: &[Arc<Crl>]) -> Result<()> {
        if self.saved != lists {
            const UNSAVED: &str = "the revocation lists are in force but cannot be saved for a restart; \
                                   check the free space and the permissions of the data directory";
            let pem = String::from_iter(lists.iter().map(|list| list.pem()));
            replace_file(&self.path, pem.as_bytes())
                .map_err(invalid_because(&self.path, UNSAVED))?;
            self.saved = lists.to_vec();
        }
        Ok(())
    }
}
