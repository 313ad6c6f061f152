//! Reads and writes of many keys, and of all keys with a prefix.

use bytes::Bytes;
use kvcore_client::{Grouping, Keep};
use kvcore_types::expiry::Expiry;
use kvcore_types::{Change, Result, Revision, limits};

use super::results::{Changed, Entry};
use crate::api::client::Client;
use crate::api::config::options::CallOptions;
use crate::api::config::write_options::BatchOptions;
use crate::api::execution::op::Op;

impl Client {
    /// Reads many keys at one instant, unless the read is stale, and returns their entries in order. No entry is an error:
    /// only [`get_many_by_partition`](Client::get_many_by_partition) can fail for some keys.
    ///
    /// # Errors
    /// `InvalidArgument` (empty key, or a condition among the options), `TooLarge` (above 10,000 keys or 256 MiB of values);
    /// as [`get`](Client::get).
    pub fn get_many(
        &self,
        keys: Vec<Bytes>,
        options: CallOptions,
    ) -> Op<Vec<Result<Option<Entry>>>> {
        self.get_many_by(Grouping::Whole, keys, options)
    }

    /// As [`get_many`](Client::get_many), but only the keys of one partition are read at one instant, up to 4 MiB.
    /// This avoids validating the reads.
    ///
    /// # Errors
    /// As [`get_many`](Client::get_many), where those of `get` and that for too much data are per key.
    pub fn get_many_by_partition(
        &self,
        keys: Vec<Bytes>,
        options: CallOptions,
    ) -> Op<Vec<Result<Option<Entry>>>> {
        self.get_many_by(Grouping::Leaf, keys, options)
    }

    fn get_many_by(
        &self,
        grouping: Grouping,
        keys: Vec<Bytes>,
        options: CallOptions,
    ) -> Op<Vec<Result<Option<Entry>>>> {
        let freshness = options.freshness();
        if options.unconditional().is_ok()
            && let Ok(client) = self.opened()
            && let Some(found) = client.get_many_cached(&keys, freshness)
        {
            return Op::ready(Ok(found.into_iter().map(|found| Ok(Entry::of(found))).collect()));
        }
        let timeout = self.timeout(&options);
        let is_small = keys.len() <= limits::READ_BATCH;
        let get = move |client: kvcore_client::AsyncClient| async move {
            options.unconditional()?;
            let found = client.get_many_by(grouping, keys, freshness, timeout).await?;
            if grouping == Grouping::Whole
                && let Some(Err(error)) = found.iter().find(|found| found.is_err())
            {
                return Err(error.duplicate());
            }
            Ok(found.into_iter().map(|found| found.map(Entry::of)).collect())
        };
        if is_small { self.start_read(get) } else { self.start(get) }
    }

    /// Sets the values of many keys and returns their new revisions, in order. As [`batch`](Client::batch).
    ///
    /// # Errors
    /// As [`batch`](Client::batch).
    pub fn put_many(
        &self,
        pairs: Vec<(Bytes, Bytes)>,
        options: CallOptions,
    ) -> Op<Vec<Result<Revision>>> {
        self.start_unconditional(options, move |client, timeout| async move {
            let puts = pairs.into_iter().map(|(key, value)| Change::Put { key, value });
            let outcomes = client
                .batch_by(Grouping::Whole, None, puts.collect(), Expiry::Never, timeout)
                .await?;
            Ok(outcomes
                .into_iter()
                .map(|outcome| outcome.and_then(kvcore_client::revision))
                .collect())
        })
    }

    /// Applies many changes in order, all or none, and returns one result per change. A result can be an error only with
    /// [`by_partition`](BatchOptions::by_partition). Conditions are not supported.
    ///
    /// # Errors
    /// `InvalidArgument` (empty key, a delete with an expiry, or a condition among the options), `TooLarge` (above 10,000
    /// changes or 16 MiB); as [`put`](Client::put).
    pub fn batch(
        &self,
        changes: Vec<Change>,
        options: impl Into<BatchOptions>,
    ) -> Op<Vec<Result<Changed>>> {
        let BatchOptions { call, expiry, by_partition } = options.into();
        let grouping = Grouping::new(by_partition);
        self.start_unconditional(call, move |client, timeout| async move {
            let outcomes = client.batch_by(grouping, None, changes, expiry, timeout).await?;
            Ok(outcomes.into_iter().map(|outcome| outcome.and_then(Changed::try_from)).collect())
        })
    }

    /// Counts the keys with a prefix. Like a scan it is not a snapshot, and the timeout applies to each page.
    ///
    /// # Errors
    /// As [`Scan::next`](crate::api::Scan::next).
    pub fn count(&self, prefix: Bytes, options: CallOptions) -> Op<u64> {
        let freshness = options.freshness();
        let timeout = self.timeout(&options);
        self.start_read(move |client| async move {
            options.unconditional()?;
            client.count(prefix, freshness, timeout).await
        })
    }

    /// For mappings: as [`count`](Client::count), for the keys that [`delete_prefix`](Client::delete_prefix) would delete.
    #[doc(hidden)]
    pub fn count_mapping(&self, prefix: Bytes) -> Op<u64> {
        let timeout = self.default_timeout();
        self.start_read(move |client| async move { client.count_mapping(prefix, timeout).await })
    }

    /// Deletes the keys with a prefix and returns their number. It is not atomic: keys that are written meanwhile may
    /// remain. The timeout applies to each page. It leaves the keys of locks, elections and queues, unless the prefix
    /// starts with `_locks/`, `_elections/` or `_queues/`.
    ///
    /// # Errors
    /// `InvalidArgument` for an empty prefix without `allow_all`; `Timeout` if it failed after deleting some keys;
    /// otherwise as [`batch`](Client::batch).
    pub fn delete_prefix(&self, prefix: Bytes, allow_all: bool, options: CallOptions) -> Op<u64> {
        self.delete_prefix_except(Keep::Unnamed, prefix, allow_all, options)
    }

    pub(in crate::api) fn delete_prefix_except(
        &self,
        keep: Keep,
        prefix: Bytes,
        allow_all: bool,
        options: CallOptions,
    ) -> Op<u64> {
        self.start_unconditional(options, move |client, timeout| async move {
            client.delete_prefix(prefix, allow_all, keep, timeout).await
        })
    }
}
