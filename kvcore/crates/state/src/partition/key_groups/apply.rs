//! Applies the stages of a key group declaration: fence the prefix, then activate or cancel the rule.

use std::sync::Arc;

use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::key_groups::{Colocation, Counters, Declaration, Rules, Stage};
use kvcore_types::transaction::{Check, prefix_end};
use kvcore_types::{Bug, GroupId, Kind, Layout, Outcome, Result, injected};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::partition::apply::Partition;
use crate::partition::records;

/// The stored record. A partition has none before the first declaration.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(in crate::partition) struct Record {
    roots: u16,
    pub(in crate::partition) rules: Rules,
    /// The rule that is being declared.
    pub(in crate::partition) fence: Option<Colocation>,
    /// Declarations up to this id have ended here.
    ended: u64,
    /// The first and last token. Derived, because a split copies the record to both children.
    #[serde(skip)]
    tokens: (u64, u64),
}

/// The record, which changes when a stage is applied and so is never older than the engine. Clones share it.
pub(in crate::partition) type Shared = Arc<RwLock<Record>>;

impl Record {
    pub(in crate::partition) fn restored(roots: u16, rules: Rules) -> Record {
        Record { roots, rules, ..Record::default() }
    }

    pub(in crate::partition) fn read(view: &dyn View, group: GroupId) -> Result<Record> {
        let stored = view.get(Family::Meta, &keys::key_groups(group))?;
        Ok(records::decode_or_default::<Record>(stored)?.with_tokens(group))
    }

    fn with_tokens(mut self, group: GroupId) -> Record {
        if let GroupId::Partition(id) = group {
            self.tokens = Layout::new(self.roots).tokens(id).into_inner();
        }
        self
    }

    pub(in crate::partition) fn is_unused(&self) -> bool {
        self.rules.is_empty() && self.fence.is_none()
    }

    /// False for a key that is fenced, or that a rule places elsewhere.
    pub(in crate::partition) fn accepts(&self, key: &[u8]) -> bool {
        match self.rules.find(key) {
            Some(_) => (self.tokens.0..=self.tokens.1).contains(&self.rules.token(key).0),
            None => self
                .fence
                .as_ref()
                .is_none_or(|rule| !key.starts_with(&rule.prefix) || injected(Bug::SkippedFence)),
        }
    }
}

impl Partition {
    pub(in crate::partition) fn declare(
        &mut self,
        declaration: &Declaration,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let Declaration { id, roots, ref rule, stage } = *declaration;
        let mut record = Record { roots, ..self.key_groups.clone() };
        let outcome = match stage {
            _ if id <= record.ended => return Ok(Outcome::Found(false)),
            Stage::Fence
                if self.restore.in_progress() || self.locks.holds_key_with(&rule.prefix) =>
            {
                return Ok(Outcome::Contended);
            }
            Stage::Fence => {
                let end = prefix_end(&rule.prefix);
                let empty = Check::Range { start: &*rule.prefix, end: end.as_deref() };
                if self.failed_check(&[(0, empty)], batch)?.is_some() {
                    return Ok(Outcome::Refused { code: Kind::Conflict.code(), revision: None });
                }
                record.fence = Some(rule.clone());
                Outcome::Fenced(self.counters())
            }
            Stage::Cancel | Stage::Activate(_) => {
                record.fence = None;
                record.ended = id;
                Outcome::Found(true)
            }
        };
        if let Stage::Activate(counters) = stage {
            record.rules.push(rule.clone());
            // A key that another leaf has deleted may return here. Its revision must grow, and no watch may reorder its events.
            self.raise_revision(counters.revision);
            self.journal.unsubscribe_affected(rule, batch)?;
            // A retry that another leaf no longer recognizes must be expired here as well.
            self.advance_time(counters.time_ms);
        }
        self.store_key_groups(record, batch).map(|()| outcome)
    }

    fn counters(&self) -> Counters {
        Counters {
            revision: if self.was_written() { self.header.revision } else { 0 },
            time_ms: self.header.time_ms,
            sessions_until_ms: self.sessions.last_deadline(),
        }
    }

    pub(in crate::partition) fn store_key_groups(
        &mut self,
        record: Record,
        batch: &mut Batch,
    ) -> Result<()> {
        batch.put(Family::Meta, keys::key_groups(self.group), records::encode(&record)?);
        self.set_key_groups(record.with_tokens(self.group));
        Ok(())
    }

    pub(in crate::partition) fn set_key_groups(&mut self, record: Record) {
        *self.shared_key_groups.write() = record.clone();
        self.key_groups = record;
    }
}
