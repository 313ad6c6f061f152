//! The calls that read and renew TTLs.

use std::time::Duration;

use bytes::Bytes;
use kvcore_types::expiry::Ttl;

use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;

impl Client {
    /// Returns the remaining TTL of a key, or `None` if the key is absent.
    ///
    /// # Errors
    /// As [`get`](Client::get).
    pub fn ttl(&self, key: Bytes, options: CallOptions) -> Op<Option<Ttl>> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            Ok(client.ttls(vec![key], options.freshness(), timeout).await?.pop().flatten())
        })
    }

    /// As [`ttl`](Client::ttl), for up to 10,000 keys. Results are in the order of the keys.
    ///
    /// # Errors
    /// As [`ttl`](Client::ttl).
    pub fn ttl_many(&self, keys: Vec<Bytes>, options: CallOptions) -> Op<Vec<Option<Ttl>>> {
        let timeout = self.timeout(&options);
        self.start(
            move |client| async move { client.ttls(keys, options.freshness(), timeout).await },
        )
    }

    /// Gives a key a new TTL, or with `None` no expiry, in place of its TTL or lease. Returns whether the key exists. Its
    /// revision stays the same, and watches see no event. `if_revision` makes it conditional.
    ///
    /// # Errors
    /// As [`put`](Client::put).
    pub fn set_ttl(&self, key: Bytes, ttl: Option<Duration>, options: CallOptions) -> Op<bool> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            client.set_ttl(key, ttl, options.condition()?, timeout).await
        })
    }
}
