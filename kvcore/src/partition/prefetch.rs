//! Reads the stored revisions that log entries depend on before they are applied: cache hits inline, misses in parallel.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

use super::apply::{Entry, parse_stored};
use super::readers::Readers;
use crate::engine::{Engine, Family, keys};
use crate::types::{Change, GroupId, Mutation, Result, Revision};

/// Into how many parts the misses are split at most.
const PARTS: usize = 32;

/// The revision of a stored value; 0 for none.
pub(super) fn revision(stored: Option<Bytes>) -> Result<Revision> {
    stored.map_or(Ok(0), |stored| Ok(parse_stored(&stored)?.1))
}

/// The stored revisions of the keys that these entries delete or put conditionally, by engine key.
pub(super) async fn revisions(
    engine: &Arc<dyn Engine>,
    readers: &Readers,
    group: GroupId,
    payloads: &[Bytes],
) -> Result<HashMap<Vec<u8>, Revision>> {
    let (mut found, mut misses) = (HashMap::new(), Vec::new());
    for key in needed(payloads)?.into_iter().map(|key| keys::data(group, key)) {
        match engine.get_cached(Family::Data, &key)? {
            Some(stored) => drop(found.insert(key, revision(stored)?)),
            None => misses.push(key),
        }
    }
    // Neighbours share blocks.
    misses.sort_unstable();
    let parts = misses.chunks(misses.len().div_ceil(PARTS).max(1)).map(|part| {
        let (engine, part) = (engine.clone(), part.to_vec());
        readers
            .read(move || part.iter().map(|key| revision(engine.get(Family::Data, key)?)).collect())
    });
    let read: Vec<Vec<Revision>> = futures::future::try_join_all(parts).await?;
    found.extend(misses.into_iter().zip(read.into_iter().flatten()));
    Ok(found)
}

fn needed(payloads: &[Bytes]) -> Result<Vec<&[u8]>> {
    let mut keys = Vec::new();
    for payload in payloads {
        for command in Entry::decode(payload)?.commands {
            match command.mutation {
                Mutation::Put { if_revision: None, .. } => {}
                Mutation::Put { key, .. } | Mutation::Delete { key, .. } => keys.push(key),
                Mutation::Batch { changes } => keys.extend(
                    changes
                        .iter()
                        .filter(|change| matches!(change, Change::Delete { .. }))
                        .map(Change::key),
                ),
            }
        }
    }
    Ok(keys)
}
