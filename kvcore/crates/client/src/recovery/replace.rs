//! Makes a prefix exactly as a backup has it, and finds the keys that are newer than a backup.
//!
//! The partitions close the prefix to all sessions but the restore's. It then deletes the keys that the backup lacks, writes
//! those that differ, and opens the prefix. Locks, elections, queues and leased keys are left alone.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvcore_archive::backup::Record;
use kvcore_rpc::message::restore::Step;
use kvcore_types::expiry::Expiry;
use kvcore_types::key_groups::is_reserved;
use kvcore_types::transaction::Part;
use kvcore_types::{Change, Error, Freshness, Kind, Limits, Mutation, Result};
use xxhash_rust::xxh3::xxh3_128;

use super::prefix::{CONCURRENCY, Entry, RestoredPrefix};
use crate::kv::multi_key::Grouping;
use crate::kv::scan::Query;
use crate::operations::AsyncClient;
use crate::session::Session;

/// The keys that a backup has under a prefix, including those that have expired since. It takes 16 bytes for each.
#[derive(Default)]
pub(super) struct SavedKeys {
    hashes: Vec<u128>,
    /// The size of the longest key and of the longest value that have not expired.
    longest: (usize, usize),
}

impl SavedKeys {
    pub(super) fn add(&mut self, record: &Record<'_>, age_ms: u64) {
        self.hashes.push(xxh3_128(record.key));
        if record.aged(age_ms).is_some() {
            let (key, value) = self.longest;
            self.longest = (key.max(record.key.len()), value.max(record.value.len()));
        }
    }

    /// Call it after the last `add`.
    pub(super) fn sort(&mut self) {
        self.hashes.sort_unstable();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.hashes.is_empty()
    }

    /// A restore that failed on a limit would fail again, and leave the prefix closed.
    pub(super) fn check_sizes(&self, limits: &Limits) -> Result<()> {
        let (key, value) = self.longest;
        if key <= limits.key_bytes && value <= limits.value_bytes {
            return Ok(());
        }
        let message = "the backup has a key or a value that is too large; raise the limits to those of its cluster";
        Err(Error::new(Kind::TooLarge, message)
            .with("longest_key", key)
            .with("longest_value", value))
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.hashes.binary_search(&xxh3_128(key)).is_ok()
    }
}

/// The steps of one restore. Each write is a command of its own: a batch that met a split would become a transaction, whose
/// participants do not see the session.
pub(super) struct Replacement {
    /// It has a session of its own.
    client: AsyncClient,
    /// Only counts.
    is_dry_run: bool,
    timeout: Duration,
}

impl Replacement {
    pub(super) fn new(client: &AsyncClient, is_dry_run: bool, timeout: Duration) -> Replacement {
        let client = AsyncClient { session: Session::new(client.env.clone()), ..client.clone() };
        Replacement { client, is_dry_run, timeout }
    }

    /// Transactions that have prepared by then still commit. The reads of the later steps wait for them.
    pub(super) async fn close(&self, prefix: Bytes) -> Result<()> {
        self.step(Step::Freeze(prefix)).await
    }

    pub(super) async fn open(&self) -> Result<()> {
        self.step(Step::Thaw(true)).await
    }

    async fn step(&self, step: Step) -> Result<()> {
        let Replacement { client, is_dry_run, timeout } = self;
        if !is_dry_run {
            let roots = client.layout(*timeout).await?.roots();
            client.step_all_partitions(roots, client.session.id().0, step, *timeout).await?;
        }
        Ok(())
    }

    /// Deletes the keys that the backup lacks, and returns their number.
    pub(super) async fn delete_newer(&self, prefix: &[u8], saved: &SavedKeys) -> Result<u64> {
        let query = Query { keys_only: true, timeout: self.timeout, ..Query::default() };
        let mut count = 0;
        for mut scan in self.client.mapping_scans(prefix, &query) {
            while let pairs = scan.next().await?
                && !pairs.is_empty()
            {
                let keys = pairs.into_iter().map(|pair| pair.key);
                let newer =
                    Vec::from_iter(keys.filter(|key| !is_reserved(key) && !saved.contains(key)));
                let ttls =
                    self.client.ttls(newer.clone(), Freshness::default(), self.timeout).await?;
                let unleased = newer
                    .into_iter()
                    .zip(ttls)
                    .filter(|(_, ttl)| ttl.is_some_and(|ttl| !ttl.leased));
                let deletes = Vec::from_iter(
                    unleased.map(|(key, _)| (Change::Delete { key }, Expiry::Never)),
                );
                count += deletes.len() as u64;
                self.write(deletes).await?;
            }
        }
        Ok(count)
    }

    /// Writes the entries that differ from the cluster's keys. The others keep their revisions, and no watch sees them.
    /// Returns how many it has left out because their keys are leased now.
    pub(super) async fn restore(
        &self,
        chunk: Vec<Entry>,
        counts: &mut RestoredPrefix,
    ) -> Result<u64> {
        let Replacement { client, timeout, .. } = self;
        let keys = Vec::from_iter(chunk.iter().map(|entry| entry.key.clone()));
        let ttls = client.ttls(keys.clone(), Freshness::default(), *timeout).await?;
        let values =
            client.get_many_by(Grouping::Leaf, keys, Freshness::default(), *timeout).await?;
        let mut writes = Vec::new();
        let mut leased = 0;
        for ((Entry { key, value, expiry }, ttl), found) in chunk.into_iter().zip(ttls).zip(values)
        {
            // A value that could not be read, as if the reply was too large, counts as different.
            let is_same = found.is_ok_and(|found| found.value.is_some_and(|(now, _)| now == value));
            match (ttl, expiry) {
                (None, None) => {}
                (Some(ttl), _) if ttl.leased => leased += 1,
                (Some(ttl), Some(Expiry::Never)) if is_same && ttl.remaining.is_none() => {
                    counts.kept += 1
                }
                (Some(_), None) => {
                    counts.deleted += 1;
                    writes.push((Change::Delete { key }, Expiry::Never));
                }
                (_, Some(expiry)) => {
                    counts.add(ttl.is_some(), true);
                    writes.push((Change::Put { key, value }, expiry));
                }
            }
        }
        counts.kept += leased;
        self.write(writes).await.map(|()| leased)
    }

    async fn write(&self, writes: Vec<(Change, Expiry)>) -> Result<()> {
        let Replacement { client, is_dry_run, timeout } = self;
        let write = async |(change, expiry): (Change, Expiry)| {
            let partition = client.partition(change.key());
            let mutation = match (change, expiry) {
                (Change::Put { key, value }, Expiry::Never) => {
                    Mutation::Put { key, value, if_revision: None }
                }
                (Change::Delete { key }, _) => Mutation::Delete { key, if_revision: None },
                (change, expiry) => {
                    let part = Part {
                        expiries: [expiry].into_iter().collect(),
                        ..Part::new([], vec![change])
                    };
                    return client.commit(None, part, *timeout).await.map(drop);
                }
            };
            client.submit(partition, mutation, *timeout).await.map(drop)
        };
        let writes = if *is_dry_run { Vec::new() } else { writes };
        stream::iter(writes).map(write).buffer_unordered(CONCURRENCY).try_collect().await
    }
}
