//! Closes a prefix to all writers but the restore that replaces its keys. Deterministic, like the rest of apply.
//!
//! The prefix stays closed if the restore is interrupted, because its keys are then a mix of two states. Both halves of a split
//! inherit the record. Locks, elections and queues are never closed, and keys still expire.

use std::sync::atomic::Ordering;

use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::coordination::Coordination;
use kvcore_types::key_groups::is_reserved;
use kvcore_types::transaction::Access;
use kvcore_types::{Command, Kind, Mutation, Outcome, Result, SessionId};
use serde::{Deserialize, Serialize};

use crate::partition::apply::Partition;
use crate::partition::records;

const MAX_PREFIXES: usize = 16;
const MAX_ENDED: usize = 32;

#[derive(Default, Serialize, Deserialize)]
pub(in crate::partition) struct Frozen {
    /// The closed prefixes, each with the session that may write to it. None contains another.
    prefixes: Vec<(Vec<u8>, SessionId)>,
    /// The latest restores that have finished. A late copy of their first step must not close the prefix again.
    finished: Vec<SessionId>,
    /// The latest restores whose place another has taken. They must fail.
    superseded: Vec<SessionId>,
}

const CONFLICT: Outcome = Outcome::Refused { code: Kind::Conflict.code(), revision: None };

/// Appends to a list of the latest sessions.
fn remember(sessions: &mut Vec<SessionId>, session: SessionId) {
    if sessions.len() == MAX_ENDED {
        sessions.remove(0);
    }
    sessions.push(session);
}

impl Frozen {
    /// The outcome of a command that may not run.
    pub(in crate::partition) fn refusal(&self, command: &Command<&[u8]>) -> Option<Outcome> {
        if self.superseded.contains(&command.session) {
            return Some(CONFLICT);
        }
        self.closed_prefix(command).map(|prefix| Outcome::Frozen(prefix.to_vec()))
    }

    /// The prefix of the first closed key that a command would change.
    fn closed_prefix(&self, command: &Command<&[u8]>) -> Option<&[u8]> {
        if self.prefixes.is_empty() {
            return None;
        }
        let closed = |key: &[u8]| {
            let others = self.prefixes.iter().filter(|(_, session)| *session != command.session);
            let mut prefixes = others.map(|(prefix, _)| prefix.as_slice());
            prefixes.find(|prefix| key.starts_with(prefix) && !is_reserved(key))
        };
        match &command.mutation {
            Mutation::Coordinate(Coordination::SetTtl { key, .. }) => closed(key),
            mutation => mutation.accesses().find_map(|access| match access {
                Access::Write(key) => closed(key),
                Access::Read(_) | Access::Range(..) => None,
            }),
        }
    }
}

impl Partition {
    pub(in crate::partition) fn load_frozen(&mut self, view: &dyn View) -> Result<()> {
        self.frozen =
            records::decode_or_default(view.get(Family::Meta, &keys::frozen(self.group))?)?;
        self.publish_frozen();
        Ok(())
    }

    fn publish_frozen(&self) {
        self.is_frozen.store(!self.frozen.prefixes.is_empty(), Ordering::Release);
    }

    /// Takes the place of earlier restores within the prefix. `Conflict` while one of a shorter prefix is unfinished.
    pub(super) fn freeze(
        &mut self,
        prefix: &[u8],
        session: SessionId,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let Frozen { prefixes, finished, superseded } = &mut self.frozen;
        if finished.contains(&session) {
            return Ok(Outcome::Found(true));
        }
        let is_within = |other: &[u8]| other.starts_with(prefix);
        let others = Vec::from_iter(prefixes.iter().filter(|(other, _)| !is_within(other)));
        let is_enclosed = others.iter().any(|(other, _)| prefix.starts_with(other));
        if superseded.contains(&session) || is_enclosed || others.len() >= MAX_PREFIXES {
            return Ok(CONFLICT);
        }
        for (_, earlier) in prefixes.extract_if(.., |(other, _)| is_within(other)) {
            if earlier != session {
                remember(superseded, earlier);
            }
        }
        prefixes.push((prefix.to_vec(), session));
        self.store_frozen(batch)
    }

    /// `Conflict` if another restore has taken over.
    pub(super) fn thaw(&mut self, session: SessionId, batch: &mut Batch) -> Result<Outcome> {
        let Frozen { prefixes, finished, superseded } = &mut self.frozen;
        if superseded.contains(&session) {
            return Ok(CONFLICT);
        }
        prefixes.retain(|(_, writer)| *writer != session);
        if !finished.contains(&session) {
            remember(finished, session);
        }
        self.store_frozen(batch)
    }

    fn store_frozen(&self, batch: &mut Batch) -> Result<Outcome> {
        batch.put(Family::Meta, keys::frozen(self.group), records::encode(&self.frozen)?);
        self.publish_frozen();
        Ok(Outcome::Found(true))
    }
}

#[cfg(test)]
#[path = "freeze_test.rs"]
mod tests;
