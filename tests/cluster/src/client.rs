//! Connects thin clients to a test cluster.

use std::time::Duration;

use kvcore::api::{Client, ClientOptions};
use kvcore_types::Token;

/// A thin client that retries for 30 s.
///
/// # Panics
/// If it cannot connect in that time.
#[track_caller]
pub fn retrying_client(endpoints: &str) -> Client {
    connect_with_timeout(Duration::from_secs(30), endpoints).unwrap()
}

/// A thin client with a 2 s timeout, for polling.
///
/// # Errors
/// Those of [`Client::connect`].
pub fn connect(endpoints: &str) -> kvcore::api::Result<Client> {
    connect_with_timeout(Duration::from_secs(2), endpoints)
}

fn connect_with_timeout(timeout: Duration, endpoints: &str) -> kvcore::api::Result<Client> {
    let options = ClientOptions { timeout, connect_timeout: timeout, ..ClientOptions::default() };
    connect_with(endpoints, options)
}

/// Connects as the root user if the nodes have TLS.
pub(crate) fn connect_with(endpoints: &str, options: ClientOptions) -> kvcore::api::Result<Client> {
    let tls = crate::tls::client_files(endpoints);
    Client::connect(endpoints, ClientOptions { tls, ..options }).wait()
}

/// One key for each of that many partitions.
pub fn partition_keys(partitions: u16) -> Vec<String> {
    let of = |partition| {
        let mut keys = (0..).map(|number| format!("key {number}"));
        keys.find(|key| Token::of(key.as_bytes()).partition(partitions).0 == partition)
    };
    (0..partitions).filter_map(of).collect()
}
