//! Reads and writes of one key.

use bytes::Bytes;
use kvcore_types::expiry::Expiry;
use kvcore_types::{Change, Error, Outcome, Revision};

use super::results::Entry;
use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::config::write_options::{DeleteOptions, PutOptions, UpdateOptions};
use crate::api::execution::op::Op;

impl Client {
    /// Returns the value and revision of a key, or `None` if it is absent.
    ///
    /// # Errors
    /// `InvalidArgument` (empty key), `TooLarge`, `Unavailable`, `Timeout`, `Overloaded`, `Closed`, `Cancelled`.
    pub fn get(&self, key: Bytes, options: CallOptions) -> Op<Option<Entry>> {
        let freshness = options.freshness();
        if let Ok(client) = self.opened()
            && let Some(found) = client.get_cached(&key, freshness)
        {
            return Op::ready(Ok(Entry::of(found)));
        }
        let timeout = self.timeout(&options);
        if self.origin().is_some()
            && let Some(get) = self.get_batched(&key, freshness, timeout)
        {
            return get;
        }
        self.start_read(move |client| async move {
            Ok(Entry::of(client.get(key, freshness, timeout).await?))
        })
    }

    /// Sets the value of a key and returns the new revision. `if_revision` or `if_absent` makes it conditional.
    ///
    /// # Errors
    /// `Conflict`, with the current revision if the condition fails and without one if the fence's lock is lost, in which cases
    /// nothing is written; `InvalidArgument` (empty key, or a TTL out of range); `NotFound` if the lease has ended; `TooLarge`,
    /// `Unavailable`, `Timeout`, `Overloaded`, `StorageFull`, `Closed`, `Cancelled`, `SessionExpired`, `Internal`.
    pub fn put(&self, key: Bytes, value: Bytes, options: impl Into<PutOptions>) -> Op<Revision> {
        self.start_put(key, value, options.into())
    }

    /// Not generic, so that its futures are compiled only once.
    fn start_put(&self, key: Bytes, value: Bytes, options: PutOptions) -> Op<Revision> {
        let PutOptions { call, expiry, fence } = options;
        let condition = call.condition();
        let timeout = self.timeout(&call);
        if expiry != Expiry::Never || fence.is_some() {
            let write = (Change::Put { key, value }, expiry);
            return self.start_write(move |client| async move {
                kvcore_client::revision(client.write(write, fence, condition?, timeout).await?)
            });
        }
        let (key, value) = match condition {
            Ok(None) => match self.put_batched((key, value), timeout) {
                Ok(put) => return put,
                Err(pair) => pair,
            },
            _ => (key, value),
        };
        self.start_write(
            move |client| async move { client.put(key, value, condition?, timeout).await },
        )
    }

    /// Deletes a key and returns whether it existed. `if_revision` makes it conditional.
    ///
    /// # Errors
    /// As [`put`](Client::put).
    pub fn delete(&self, key: Bytes, options: impl Into<DeleteOptions>) -> Op<bool> {
        let DeleteOptions { call, fence } = options.into();
        let condition = call.condition();
        let timeout = self.timeout(&call);
        if fence.is_none() {
            return self.start_write(move |client| async move {
                client.delete(key, condition?, timeout).await
            });
        }
        let write = (Change::Delete { key }, Expiry::Never);
        self.start_write(move |client| async move {
            let outcome = client.write(write, fence, condition?, timeout).await?;
            Ok(outcome == Outcome::Deleted { existed: true })
        })
    }

    /// Adds to the signed 64-bit integer that a key holds as decimal text, and returns the sum. An absent key counts as 0.
    /// The key keeps its TTL or lease, unless the options say otherwise.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not such an integer or the sum overflows, in which case nothing changes, and if both
    /// TTL options are set; otherwise as [`put`](Client::put).
    pub fn increment(&self, key: Bytes, by: i64, options: impl Into<UpdateOptions>) -> Op<i64> {
        let UpdateOptions { call: options, ttl } = options.into();
        let timeout = self.timeout(&options);
        self.start_write(move |client| async move {
            if options.condition()?.is_some() {
                return Err(Error::invalid_argument(
                    "increment does not accept a condition (if_revision, if_absent)",
                ));
            }
            Ok(client.increment(None, key, by, ttl, timeout).await?.0)
        })
    }

    /// For the cache adapters: adds to the decimal integer between two fixed texts in a key's value, and keeps its expiry.
    /// Returns the sum, or `None` if the key is absent. Fails with `InvalidArgument` if the value has another form.
    #[doc(hidden)]
    pub fn increment_within(&self, key: Bytes, by: i64, around: [Bytes; 2]) -> Op<Option<i64>> {
        let timeout = self.default_timeout();
        self.start_write(move |client| async move {
            client.increment_within(key, by, around, timeout).await
        })
    }
}
