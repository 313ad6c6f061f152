//! Reads data back for verification.

use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Entry, Result};

pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// A client that reads from the leaders, or from [one node](crate::Direct).
pub trait Reader {
    /// Reads all keys concurrently.
    fn read(&self, keys: Vec<Bytes>) -> Vec<Result<Option<Entry>>>;
}

impl Reader for Client {
    fn read(&self, keys: Vec<Bytes>) -> Vec<Result<Option<Entry>>> {
        let options = CallOptions { timeout: Some(READ_TIMEOUT), ..CallOptions::default() };
        let gets: Vec<_> = keys.into_iter().map(|key| self.get(key, options.clone())).collect();
        gets.into_iter().map(|get| get.wait()).collect()
    }
}
