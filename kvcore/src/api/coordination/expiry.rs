//! Writes with TTLs, leases and fences, and the calls that read and renew TTLs. All need feature level 4.

use std::time::Duration;

use bytes::Bytes;

use crate::api::client::{Changed, Client};
use crate::api::config::options::CallOptions;
use crate::api::execution::op::Op;
use crate::client::{self, Grouping};
use crate::types::expiry::{Expiry, Fence, Ttl};
use crate::types::transaction::{Check, Part};
use crate::types::{Change, Outcome, Result, Revision};

impl Client {
    /// As [`put`](Client::put), with a TTL or a lease, and only while a lock is held.
    ///
    /// # Errors
    /// `InvalidArgument` for a TTL out of range; `NotFound` if the lease has ended; `Conflict` without a revision if the lock
    /// is lost; `Unsupported` below feature level 4; otherwise as [`put`](Client::put).
    pub fn put_with(
        &self,
        key: Bytes,
        value: Bytes,
        expiry: Expiry,
        fence: Option<Fence>,
        options: CallOptions,
    ) -> Op<Revision> {
        if expiry == Expiry::Never && fence.is_none() {
            return self.put(key, value, options);
        }
        let (write, timeout) = ((Change::Put { key, value }, expiry), self.timeout(&options));
        self.start(move |client| async move {
            client::revision(client.write(write, fence, options.condition()?, timeout).await?)
        })
    }

    /// As [`batch`](Client::batch), or with `by_partition` as [`batch_by_partition`](Client::batch_by_partition), with one
    /// expiry for all keys.
    ///
    /// # Errors
    /// `InvalidArgument` if a delete would get an expiry; as [`batch`](Client::batch) and [`put_with`](Client::put_with).
    pub fn batch_with(
        &self,
        changes: Vec<Change>,
        expiry: Expiry,
        by_partition: bool,
        options: CallOptions,
    ) -> Op<Vec<Result<Changed>>> {
        let grouping = if by_partition { Grouping::Leaf } else { Grouping::Root };
        self.batch_by(grouping, changes, expiry, options)
    }

    /// As [`delete`](Client::delete), only while a lock is held.
    ///
    /// # Errors
    /// As [`put_with`](Client::put_with).
    pub fn delete_with(&self, key: Bytes, fence: Option<Fence>, options: CallOptions) -> Op<bool> {
        if fence.is_none() {
            return self.delete(key, options);
        }
        let (write, timeout) = ((Change::Delete { key }, Expiry::Never), self.timeout(&options));
        self.start(move |client| async move {
            let outcome = client.write(write, fence, options.condition()?, timeout).await?;
            Ok(outcome == Outcome::Deleted { existed: true })
        })
    }

    /// As [`commit`](Client::commit), with an expiry for each put, and only while a lock is held.
    ///
    /// # Errors
    /// As [`commit`](Client::commit) and [`put_with`](Client::put_with).
    pub fn commit_with(
        &self,
        checks: Vec<Check>,
        writes: Vec<(Change, Expiry)>,
        fence: Option<Fence>,
        options: CallOptions,
    ) -> Op<Vec<Changed>> {
        let expiries = writes.iter().map(|(_, expiry)| *expiry).collect();
        let writes = writes.into_iter().map(|(change, _)| change).collect();
        self.commit_part(Part { expiries, ..Part::new(checks, writes) }, fence, options)
    }

    pub(in crate::api) fn commit_part(
        &self,
        part: Part,
        fence: Option<Fence>,
        options: CallOptions,
    ) -> Op<Vec<Changed>> {
        self.start_unconditional(options, move |client, timeout| async move {
            let outcomes = client.commit_fenced(None, part, fence, timeout).await?;
            outcomes.into_iter().map(Changed::try_from).collect()
        })
    }

    /// For the cache adapters: adds to the decimal integer between two fixed texts in a key's value, and keeps its expiry.
    /// Returns the sum, or `None` if the key is absent. Fails with `InvalidArgument` if the value has another form.
    #[doc(hidden)]
    pub fn increment_within(&self, key: Bytes, by: i64, around: [Bytes; 2]) -> Op<Option<i64>> {
        let timeout = self.default_timeout();
        self.start(
            move |client| async move { client.increment_within(key, by, around, timeout).await },
        )
    }

    /// Returns the remaining TTL of a key, or `None` if the key is absent.
    ///
    /// # Errors
    /// `Unsupported` below feature level 4; otherwise as [`get`](Client::get).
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
    /// As [`put_with`](Client::put_with).
    pub fn set_ttl(&self, key: Bytes, ttl: Option<Duration>, options: CallOptions) -> Op<bool> {
        let timeout = self.timeout(&options);
        self.start(move |client| async move {
            client.set_ttl(key, ttl, options.condition()?, timeout).await
        })
    }
}
