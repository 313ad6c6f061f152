//! Indexes the states of jobs, and applies claims.
//!
//! Invariant: the index follows every put and delete of a state key, by any command. Ready and dead jobs are in doubly
//! linked lists, so every step is a few point reads, and none passes over deleted keys.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use kvcore_storage::engine::{Batch, Family, keys};
use kvcore_types::command::integer;
use kvcore_types::consumer::encode_dead_letter;
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::queue::{JobId, JobState, Phase};
use kvcore_types::transaction::Access;
use kvcore_types::{Bug, Result, Revision, injected};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::expired::ExpiredClaims;
use super::waiting::Consumers;
use crate::partition::apply::Partition;
use crate::partition::records;

/// A claim stops after skipping this many jobs that transactions have locked.
const LOCKED_JOBS: usize = 256;
/// Replicas store it, so changing it needs a feature level.
const EXPIRED: &str = "the claim expired: its consumer crashed, hung or was cut off";

/// The record of a queue that has jobs.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::partition) struct Queue {
    pub(super) ready: List,
    pub(super) dead: List,
    pub(super) delayed: u64,
    pub(super) claimed: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct List {
    pub(super) length: u64,
    pub(super) first: Option<JobId>,
    last: Option<JobId>,
}

/// The record of a job in a list.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Links {
    previous: Option<JobId>,
    pub(super) next: Option<JobId>,
    /// The log time at which it was appended.
    pub(super) since_ms: u64,
}

/// The in-memory queue state.
#[derive(Default)]
pub(in crate::partition) struct State {
    /// The records that the pending batch changes, by engine key.
    unwritten: HashMap<Vec<u8>, Option<Bytes>>,
    /// The queues in which that batch makes a job ready.
    filled: BTreeSet<Vec<u8>>,
    pub(in crate::partition) consumers: Consumers,
    pub(in crate::partition) expired: ExpiredClaims,
    /// That of the entry that is being applied.
    pub(in crate::partition) level: FeatureLevel,
}

impl State {
    pub(in crate::partition) fn written(&mut self) {
        self.unwritten = HashMap::new();
        std::mem::take(&mut self.filled).iter().for_each(|queue| self.consumers.wake(queue));
    }
}

impl Partition {
    /// Parses a job's state key. Without the queues' key group rule, such keys are ordinary keys.
    fn job_of<'a>(&self, key: &'a [u8]) -> Option<(&'a [u8], JobId)> {
        JobId::of_state_key(key).filter(|_| self.key_groups.rules.is_grouped(key))
    }

    fn job_state(&mut self, key: &[u8], batch: &Batch) -> Result<Option<JobState>> {
        Ok(self.stored(key, batch)?.integer.and_then(JobState::decode))
    }

    /// Updates the job index. Call before every put, and with `None` before every delete.
    pub(in crate::partition) fn index_job(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        batch: &mut Batch,
    ) -> Result<()> {
        let Some((prefix, id)) = self.job_of(key) else { return Ok(()) };
        let mut queue: Queue = self.queue_record(&keys::queue(self.group, prefix))?;
        match self.job_state(key, batch)?.map(|state| state.phase) {
            Some(Phase::Ready) => self.unlink(&mut queue.ready, prefix, id, batch)?,
            Some(Phase::Dead) => self.unlink(&mut queue.dead, prefix, id, batch)?,
            Some(Phase::Delayed) => queue.delayed = queue.delayed.saturating_sub(1),
            Some(Phase::Claimed | Phase::ClaimedLast) => {
                queue.claimed = queue.claimed.saturating_sub(1)
            }
            None => {}
        }
        match value.and_then(integer).and_then(JobState::decode).map(|state| state.phase) {
            Some(Phase::Ready) => {
                self.queues.filled.insert(prefix.to_vec());
                self.append(&mut queue.ready, prefix, id, batch)?;
            }
            Some(Phase::Dead) => self.append(&mut queue.dead, prefix, id, batch)?,
            Some(Phase::Delayed) => queue.delayed += 1,
            Some(Phase::Claimed | Phase::ClaimedLast) => queue.claimed += 1,
            None => {}
        }
        self.set_queue_record(keys::queue(self.group, prefix), &queue, batch)
    }

    /// Claims up to `count` jobs, and returns each with the revision of its state.
    pub(in crate::partition) fn claim(
        &mut self,
        prefix: &[u8],
        ttl: Duration,
        max_attempts: u32,
        count: usize,
        batch: &mut Batch,
    ) -> Result<Vec<(JobId, Revision)>> {
        let mut next = self.queue_record::<Queue>(&keys::queue(self.group, prefix))?.ready.first;
        let mut claimed = Vec::new();
        let mut locked = 0;
        while let Some(id) = next.filter(|_| claimed.len() < count && locked < LOCKED_JOBS) {
            let key = id.state_key(prefix);
            next = self.queue_record::<Links>(&keys::job_links(self.group, &key))?.next;
            if self.locks.blocks([Access::Write(&key)].into_iter()) {
                locked += 1;
                continue;
            }
            let attempts =
                self.job_state(&key, batch)?.map_or(0, |state| state.attempts).saturating_add(1);
            let phase = match attempts < max_attempts {
                true if injected(Bug::JobClaimedTwice) => Phase::Ready,
                true => Phase::Claimed,
                false => Phase::ClaimedLast,
            };
            self.put(&key, &JobState { phase, attempts }.encode(), batch)?;
            self.set_ttl(&key, self.header.revision, Some(ttl), batch)?;
            claimed.push((id, self.header.revision));
        }
        Ok(claimed)
    }

    /// Makes a job ready or dead when its delay or claim has expired. False if the key is not the state of a job.
    pub(in crate::partition) fn expire_job(
        &mut self,
        key: &[u8],
        batch: &mut Batch,
    ) -> Result<bool> {
        let Some((prefix, id)) = self.job_of(key) else { return Ok(false) };
        let Some(state) = self.job_state(key, batch)? else { return Ok(false) };
        let dead = matches!(state.phase, Phase::ClaimedLast | Phase::Dead);
        let phase = if dead { Phase::Dead } else { Phase::Ready };
        self.put(key, &JobState { phase, ..state }.encode(), batch)?;
        match state.phase {
            Phase::Claimed => self.queues.expired.record(id, state.attempts),
            Phase::ClaimedLast if self.queues.level >= level::EVICTION => {
                let key = id.error_key(prefix);
                let record = encode_dead_letter(self.header.time_ms, EXPIRED);
                if !self.locks.blocks([Access::Write(&key)].into_iter()) {
                    self.put(&key, &record, batch)?;
                }
            }
            _ => {}
        }
        Ok(true)
    }

    fn append(
        &mut self,
        list: &mut List,
        prefix: &[u8],
        id: JobId,
        batch: &mut Batch,
    ) -> Result<()> {
        match list.last {
            Some(last) => {
                _ = self.edit_links(prefix, last, |links| links.next = Some(id), batch)?
            }
            None => list.first = Some(id),
        }
        // A restore into a directory has no log time.
        let since_ms = if self.header.time_ms == 0 { id.wall_ms() } else { self.header.time_ms };
        let links = Links { previous: list.last.replace(id), next: None, since_ms };
        list.length += 1;
        self.set_queue_record(keys::job_links(self.group, &id.state_key(prefix)), &links, batch)
    }

    fn unlink(
        &mut self,
        list: &mut List,
        prefix: &[u8],
        id: JobId,
        batch: &mut Batch,
    ) -> Result<()> {
        let Links { previous, next, .. } =
            self.edit_links(prefix, id, |links| *links = Links::default(), batch)?;
        match previous {
            Some(previous) => {
                _ = self.edit_links(prefix, previous, |links| links.next = next, batch)?
            }
            None => list.first = next,
        }
        match next {
            Some(next) => {
                _ = self.edit_links(prefix, next, |links| links.previous = previous, batch)?
            }
            None => list.last = previous,
        }
        list.length = list.length.saturating_sub(1);
        Ok(())
    }

    /// Returns the previous links.
    fn edit_links(
        &mut self,
        prefix: &[u8],
        id: JobId,
        edit: impl FnOnce(&mut Links),
        batch: &mut Batch,
    ) -> Result<Links> {
        let engine_key = keys::job_links(self.group, &id.state_key(prefix));
        let before: Links = self.queue_record(&engine_key)?;
        let mut links = before;
        edit(&mut links);
        self.set_queue_record(engine_key, &links, batch).map(|()| before)
    }

    fn queue_record<T: DeserializeOwned + Default>(&self, engine_key: &[u8]) -> Result<T> {
        records::decode_or_default(match self.queues.unwritten.get(engine_key) {
            Some(stored) => stored.clone(),
            None => self.read(Family::Meta, engine_key)?,
        })
    }

    /// The default value is not stored.
    fn set_queue_record<T: Serialize + Default + PartialEq>(
        &mut self,
        engine_key: Vec<u8>,
        record: &T,
        batch: &mut Batch,
    ) -> Result<()> {
        let stored = (*record != T::default()).then(|| records::encode(record)).transpose()?;
        match &stored {
            Some(bytes) => batch.put(Family::Meta, &engine_key, bytes),
            None => batch.delete(Family::Meta, &engine_key),
        }
        self.queues.unwritten.insert(engine_key, stored.map(Bytes::from));
        Ok(())
    }
}
