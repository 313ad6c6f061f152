//! Reads data back for verification.

use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Entry, Result};

/// How long a read is tried.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// A client, who asks whoever leads, or [one node](crate::Direct).
pub trait Reader {
    /// What there is of each key, all read at once.
    fn read(&self, keys: Vec<Bytes>) -> Vec<Result<Option<Entry>>>;
}

impl Reader for Client {
    fn read(&self, keys: Vec<Bytes>) -> Vec<Result<Option<Entry>>> {
        let options = CallOptions { timeout: Some(PATIENCE), ..CallOptions::default() };
        let gets: Vec<_> = keys.into_iter().map(|key| self.get(key, options.clone())).collect();
        gets.into_iter().map(|get| get.wait()).collect()
    }
}
