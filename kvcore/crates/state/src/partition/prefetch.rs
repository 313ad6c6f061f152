//! Prefetches the revisions and expiries that log entries depend on: cache hits inline, misses in parallel.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_storage::engine::{Engine, Family, keys};
use kvcore_types::command::integer;
use kvcore_types::coordination::Coordination;
use kvcore_types::expiry::Expiry;
use kvcore_types::transaction::Check;
use kvcore_types::{Change, GroupId, Mutation, Result, Revision};

use super::entry::Entry;
use super::expiry::record::Record;
use super::readers::Readers;
use super::records::{self, split_stored};

/// The maximum number of parallel reads for cache misses.
const PARTS: usize = 32;
/// From this many keys on, an expiry skips the cache lookups, which mostly miss, and reads in parts of at least this size.
const BULK_KEYS: usize = 64;

/// A key's state, as needed to apply commands.
#[derive(Clone, Copy)]
pub(super) struct Stored {
    /// 0 if the key is absent.
    pub(super) revision: Revision,
    /// Its value, if that is decimal digits after an optional minus sign and fits.
    pub(super) integer: Option<i64>,
}

impl Stored {
    pub(super) const ABSENT: Stored = Stored { revision: 0, integer: Some(0) };

    pub(super) fn of(stored: Option<Bytes>) -> Result<Stored> {
        stored.map_or(Ok(Stored::ABSENT), |stored| Stored::present(&stored))
    }

    pub(super) fn present(stored: &[u8]) -> Result<Stored> {
        let (revision, value) = split_stored(stored)?;
        Ok(Stored { revision, integer: integer(value) })
    }
}

/// The keys that log entries depend on.
#[derive(Default)]
pub(super) struct ReadSet<'a> {
    /// Keys that are checked or incremented.
    checked: Vec<&'a [u8]>,
    /// Keys whose expiry may change as well.
    expiring: Vec<&'a [u8]>,
    /// Whether there is an expiry of many keys.
    bulk: bool,
}

impl<'a> ReadSet<'a> {
    pub(super) fn from_entries(payloads: &'a [Bytes]) -> Result<ReadSet<'a>> {
        let mut read_set = ReadSet::default();
        for payload in payloads {
            Entry::decode(payload)?
                .commands
                .into_iter()
                .for_each(|command| read_set.add(command.mutation));
        }
        Ok(read_set)
    }

    fn add(&mut self, mutation: Mutation<&'a [u8]>) {
        let ReadSet { checked, expiring, bulk } = self;
        match mutation {
            Mutation::Put { if_revision: None, .. } | Mutation::Complete { .. } => {}
            Mutation::Put { key, .. } | Mutation::Increment { key, .. } => checked.push(key),
            Mutation::Delete { key, .. }
            | Mutation::Coordinate(
                Coordination::Acquire { key, .. }
                | Coordination::SetTtl { key, .. }
                | Coordination::Increment { key, .. }
                | Coordination::IncrementWithin { key, .. },
            ) => expiring.push(key),
            Mutation::Coordinate(Coordination::Expire { keys, .. }) => {
                *bulk |= keys.len() >= BULK_KEYS;
                expiring.extend(keys);
            }
            Mutation::Coordinate(Coordination::Evict(keys)) => {
                *bulk |= keys.len() >= BULK_KEYS;
                expiring.extend(keys.into_iter().map(|(key, _)| key));
            }
            Mutation::Coordinate(_) => {}
            Mutation::Batch { changes } => expiring.extend(changes.into_iter().filter_map(deleted)),
            Mutation::Commit { part, .. } | Mutation::Prepare { part, .. } => {
                expiring.extend(part.writes.into_iter().enumerate().filter_map(
                    |(index, write)| match part.expiries.of(index) {
                        Expiry::Never => deleted(write),
                        _ => Some(*write.key()),
                    },
                ));
                checked.extend(part.checks.into_iter().filter_map(|(_, check)| match check {
                    Check::Revision { key, .. } => Some(key),
                    Check::Range { .. } => None,
                }));
            }
        }
    }

    /// Their stored revisions, by engine key.
    pub(super) async fn revisions(
        &self,
        engine: &Arc<dyn Engine>,
        readers: &Readers,
        group: GroupId,
    ) -> Result<HashMap<Vec<u8>, Stored>> {
        let keys = self.checked.iter().chain(&self.expiring).map(|key| keys::data(group, key));
        read(engine, readers, Family::Data, keys.collect(), self.bulk, Stored::of).await
    }

    /// The expiry records, by engine key.
    pub(super) async fn expiries(
        &self,
        engine: &Arc<dyn Engine>,
        readers: &Readers,
        group: GroupId,
    ) -> Result<HashMap<Vec<u8>, Record>> {
        let keys = self.expiring.iter().map(|key| keys::expiry(group, key));
        read(engine, readers, Family::Meta, keys.collect(), self.bulk, records::decode_or_default)
            .await
    }
}

async fn read<T: Send + 'static>(
    engine: &Arc<dyn Engine>,
    readers: &Readers,
    family: Family,
    keys: Vec<Vec<u8>>,
    bulk: bool,
    parse: fn(Option<Bytes>) -> Result<T>,
) -> Result<HashMap<Vec<u8>, T>> {
    let mut found = HashMap::with_capacity(keys.len());
    let mut misses = Vec::new();
    for key in keys {
        let cached = if bulk { None } else { engine.get_cached(family, &key)? };
        match cached {
            Some(stored) => drop(found.insert(key, parse(stored)?)),
            None => misses.push(key),
        }
    }
    // Neighbours share blocks.
    misses.sort_unstable();
    let size = misses.len().div_ceil(PARTS).max(if bulk { BULK_KEYS } else { 1 });
    let parts = misses.chunks(size).map(|part| {
        let engine = engine.clone();
        let part = part.to_vec();
        readers.read(move || part.iter().map(|key| parse(engine.get(family, key)?)).collect())
    });
    let read: Vec<Vec<T>> = futures::future::try_join_all(parts).await?;
    found.extend(misses.into_iter().zip(read.into_iter().flatten()));
    Ok(found)
}

fn deleted(change: Change<&[u8]>) -> Option<&[u8]> {
    match change {
        Change::Delete { key } => Some(key),
        Change::Put { .. } | Change::Add { .. } => None,
    }
}
