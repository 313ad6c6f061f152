//! Reads the stored revisions that log entries depend on before they are applied: cache hits inline, misses in parallel.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

use super::apply::{Entry, split_stored};
use super::readers::Readers;
use crate::engine::{Engine, Family, keys};
use crate::types::transaction::Check;
use crate::types::{Change, GroupId, Mutation, Result, Revision};

/// Into how many parts the misses are split at most.
const PARTS: usize = 32;

/// The length of the longest 64-bit integer as text.
const INTEGER_BYTES: usize = 20;

/// What apply needs to know about a key.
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
        let short =
            Some(value).filter(|value| value.len() <= INTEGER_BYTES && !value.starts_with(b"+"));
        Ok(Stored {
            revision,
            integer: short.and_then(|value| str::from_utf8(value).ok()?.parse().ok()),
        })
    }
}

/// The stored revisions of the keys that these entries check, increment or delete, by engine key.
pub(super) async fn revisions(
    engine: &Arc<dyn Engine>,
    readers: &Readers,
    group: GroupId,
    payloads: &[Bytes],
) -> Result<HashMap<Vec<u8>, Stored>> {
    let (mut found, mut misses) = (HashMap::new(), Vec::new());
    for key in needed(payloads)?.into_iter().map(|key| keys::data(group, key)) {
        match engine.get_cached(Family::Data, &key)? {
            Some(stored) => drop(found.insert(key, Stored::of(stored)?)),
            None => misses.push(key),
        }
    }
    // Neighbours share blocks.
    misses.sort_unstable();
    let parts = misses.chunks(misses.len().div_ceil(PARTS).max(1)).map(|part| {
        let (engine, part) = (engine.clone(), part.to_vec());
        readers.read(move || {
            part.iter().map(|key| Stored::of(engine.get(Family::Data, key)?)).collect()
        })
    });
    let read: Vec<Vec<Stored>> = futures::future::try_join_all(parts).await?;
    found.extend(misses.into_iter().zip(read.into_iter().flatten()));
    Ok(found)
}

fn needed(payloads: &[Bytes]) -> Result<Vec<&[u8]>> {
    let mut keys = Vec::new();
    for payload in payloads {
        for command in Entry::decode(payload)?.commands {
            match command.mutation {
                Mutation::Put { if_revision: None, .. } | Mutation::Complete { .. } => {}
                Mutation::Put { key, .. }
                | Mutation::Delete { key, .. }
                | Mutation::Increment { key, .. } => keys.push(key),
                Mutation::Batch { changes } => keys.extend(changes.into_iter().filter_map(deleted)),
                Mutation::Commit { part, .. } | Mutation::Prepare { part, .. } => {
                    keys.extend(part.writes.into_iter().filter_map(deleted));
                    keys.extend(part.checks.into_iter().filter_map(|(_, check)| match check {
                        Check::Revision { key, .. } => Some(key),
                        Check::Range { .. } => None,
                    }));
                }
            }
        }
    }
    Ok(keys)
}

fn deleted(change: Change<&[u8]>) -> Option<&[u8]> {
    match change {
        Change::Delete { key } => Some(key),
        Change::Put { .. } => None,
    }
}
