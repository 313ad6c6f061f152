//! Replaces many runs by one, while further records are written. The first record after that lists the result.
//!
//! Increments are merged from the archive's own objects. Only a base reads the cluster.

use std::path::Path;

use kvcore_types::{Error, Result};

use super::files::scratch_error;
use super::manifest::{Manifest, Run};
use super::merge::Order;
use super::objects::{Cut, Id};
use super::{Epoch, Upload, blocking};
use crate::backup::Header;

/// Work that keeps a recovery short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compaction {
    /// Many increments are to become one.
    Merge,
    /// A base of all partitions is to replace the runs so far. Records continue during its upload.
    Base,
    /// The same, but in place of the next increment: that would not be much smaller, or the records have version 1.
    BaseAtOnce,
}

/// An epoch has one compaction at a time.
pub(super) enum Background {
    Idle,
    /// Its parts have this id.
    Running(Id),
    Base(Run),
    /// With the first of the increments that it replaces.
    Merged(Id, Run),
}

impl Background {
    /// Puts the result into the manifest of the next record. A record that `is_whole` has a newer base.
    pub(super) fn add_result(&mut self, manifest: &mut Manifest, header: &Header, is_whole: bool) {
        manifest.uploading = None;
        match std::mem::replace(self, Background::Idle) {
            Background::Running(id) => {
                manifest.uploading = Some(id);
                *self = Background::Running(id);
            }
            Background::Base(base) if !is_whole => manifest.add_base(base, header),
            Background::Merged(first, merged) => manifest.add_merged(first, merged),
            Background::Base(_) | Background::Idle => {}
        }
    }
}

impl Epoch {
    /// The compaction that is due.
    pub fn due_compaction(&self) -> Option<Compaction> {
        let state = self.state.lock();
        let (last, manifest) = state.last.as_ref().zip(state.manifest.as_ref())?;
        if !matches!(state.background, Background::Idle) {
            return None;
        }
        let needs_base = manifest.needs_base(&last.header);
        // Merges come first, so that the runs stay few while a large base is interrupted again and again.
        let can_merge = last.link.is_none() && manifest.mergeable().is_some();
        if can_merge && !(needs_base && state.has_merge_failed) {
            return Some(Compaction::Merge);
        }
        if !needs_base {
            return None;
        }
        let latest_bytes = manifest.increments.last().map_or(0, Run::bytes);
        let is_cheap = 2 * latest_bytes > manifest.base_bytes()
            && 3 * latest_bytes > manifest.increment_bytes();
        Some(if is_cheap || last.link.is_some() {
            Compaction::BaseAtOnce
        } else {
            Compaction::Base
        })
    }

    /// Whether the result of a compaction waits for a record.
    pub fn has_compacted(&self) -> bool {
        matches!(self.state.lock().background, Background::Base(_) | Background::Merged(..))
    }

    /// Begins a base with the state of the last record. [`end_base`](Epoch::end_base) must follow.
    pub fn begin_base(&self) -> Upload {
        let next = self.next_id();
        self.state.lock().background = Background::Running(next);
        Upload::new(self.archive.clone(), next, Id { sequence: next.sequence - 1, ..next })
    }

    /// Takes the uploaded base; `None` after a failure.
    pub fn end_base(&self, base: Option<Run>) {
        self.state.lock().background = base.map_or(Background::Idle, Background::Base);
    }

    /// Merges the increments that are due, with a temporary file in `scratch`. Returns the error that names a missing or
    /// corrupt object, and the next record must then be a base.
    pub async fn merge_increments(&self, scratch: &Path) -> Result<Option<Error>> {
        let next = self.next_id();
        let (last, manifest) = {
            let mut state = self.state.lock();
            let is_idle = matches!(state.background, Background::Idle);
            let current = state.last.clone().zip(state.manifest.clone());
            let Some(current) = current.filter(|_| is_idle) else { return Ok(None) };
            state.background = Background::Running(next);
            current
        };
        let merged = self.merge(next, &last, &manifest, scratch).await;
        {
            let mut state = self.state.lock();
            state.background = Background::Idle;
            state.has_merge_failed = merged.is_err();
        }
        self.note_damage(merged.map(|merged| self.state.lock().background = merged))
    }

    async fn merge(
        &self,
        next: Id,
        last: &Cut,
        manifest: &Manifest,
        scratch: &Path,
    ) -> Result<Background> {
        let due = manifest.mergeable().and_then(|range| manifest.increments.get(range));
        let Some(increments @ [first, .., newest]) = due else { return Ok(Background::Idle) };
        let state = (manifest, &last.header, &last.point.positions);
        let changes = self.archive.sort(state, increments, Order::ByPartition, scratch, &drop);
        let changes = changes.await?;
        let mut upload = Upload::new(self.archive.clone(), next, newest.record);
        let uploaded = async {
            let failed = |error| scratch_error(error, scratch);
            let mut merged = blocking(move || changes.into_increment()).await.map_err(failed)?;
            loop {
                // The file is closed there too, which takes long if it is large.
                let read = blocking(move || Ok(merged.next_block()?.map(|next| (next, merged))));
                let Some(((partition, block), rest)) = read.await.map_err(failed)? else { break };
                merged = rest;
                upload.add(partition, &block).await?;
            }
            upload.finish(&last.header, &last.point.positions).await
        };
        match uploaded.await {
            Ok(run) => {
                let merges = first.merges.saturating_add(1);
                Ok(Background::Merged(first.record, Run { merges, ..run }))
            }
            Err(error) => {
                upload.abandon().await;
                Err(error)
            }
        }
    }
}

#[cfg(test)]
#[path = "compaction_test.rs"]
mod tests;
