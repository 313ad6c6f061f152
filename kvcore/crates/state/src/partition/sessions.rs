//! Client sessions: caches responses so that a retried command is applied at most once.
//!
//! A session numbers its commands. The partition keeps each response from the session's lowest
//! unanswered command onward, until that command's deadline in log time. A retry gets the cached
//! response, and a retry past the deadline is rejected. The session itself is kept until the latest
//! deadline of any of its commands, because a command below the lowest unanswered one may have a
//! later deadline than every cached response. All decisions depend on the log alone, so replicas
//! agree. (This follows Ongaro's thesis, section 6.3, with deadlines instead of eviction.)
//!
//! Sessions, responses per session and total response bytes are limited. A command that would
//! exceed a limit, or its owner's share of one, is rejected: a response that a retry may need is never evicted.

use std::collections::{BTreeMap, BTreeSet};

use kvcore_storage::engine::{Batch, Engine, Family, View, keys};
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::share::is_within_share;
use kvcore_types::transaction::Votes;
use kvcore_types::{
    Command, Error, GroupId, Kind, Mutation, Outcome, Owner, Result, SessionId, Shares, limits,
};
use serde::{Deserialize, Serialize};

use super::records::{self, decode_or_default, decode_owned, encode_owned};

/// The number under which a session's header is stored; commands count from 1.
const HEADER: u64 = 0;
/// How many stored records are read at once.
const PAGE: usize = 4096;
/// The approximate memory of a cached response with its index entries, and of each item of a batch response.
const RESPONSE_BYTES: usize = 128;
const RESPONSE_ITEM_BYTES: usize = 32;

/// How to handle a command.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// New: apply it.
    Fresh,
    /// Already applied, with this response.
    Duplicate(Outcome),
    /// Possibly applied already, or its response cannot be cached: reject it.
    Refused(Kind),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    not_after_ms: u64,
    outcome: Outcome,
    #[serde(skip)]
    owner: Owner,
}

impl Record {
    /// Approximate memory use. Independent of the platform, so that replicas agree.
    fn weight(&self) -> usize {
        match &self.outcome {
            Outcome::Batch { outcomes } => RESPONSE_BYTES + outcomes.len() * RESPONSE_ITEM_BYTES,
            Outcome::Committed { results, .. } => {
                RESPONSE_BYTES + results.len() * RESPONSE_ITEM_BYTES
            }
            Outcome::ClaimedMany(jobs) => RESPONSE_BYTES + jobs.len() * RESPONSE_ITEM_BYTES,
            _ => RESPONSE_BYTES,
        }
    }
}

/// A session's stored state, apart from its responses.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Header {
    /// Its lowest unanswered command.
    lowest: u64,
    /// The latest deadline of any of its commands. Stored only when `lowest` advances; in between it may lag
    /// the deadlines stored with the responses.
    not_after_ms: u64,
}

#[derive(Default)]
struct Session {
    header: Header,
    /// The owner of its stored header, if it has one.
    owner: Owner,
    /// The number of cached responses.
    responses: usize,
}

struct Capacity {
    sessions: usize,
    /// Per session.
    responses: usize,
    /// For all responses. The last one admitted may exceed it.
    bytes: usize,
}

/// A partition's sessions and cached responses.
pub(super) struct Sessions {
    group: GroupId,
    capacity: Capacity,
    known: BTreeMap<SessionId, Session>,
    /// By session and sequence. One map for all: most sessions of short-lived clients have a single response.
    responses: BTreeMap<(SessionId, u64), Record>,
    /// The feature level of the entry being applied, which selects the limits.
    pub(super) level: FeatureLevel,
    /// The limits on sessions and bytes are multiplied by `2^limit_doublings`.
    pub(super) limit_doublings: u32,
    /// The expiry index. Sequence number `HEADER` stands for the whole session.
    deadlines: BTreeSet<(u64, SessionId, u64)>,
    /// The size of the responses, by owner.
    bytes: Shares,
    /// Counts the stored headers that have an owner.
    headers: Shares,
}

impl Sessions {
    /// Creates a table limited to `sessions` sessions.
    pub(super) fn new(group: GroupId, sessions: usize) -> Sessions {
        let responses = limits::ANSWERS_PER_SESSION;
        let capacity = Capacity { sessions, responses, bytes: limits::ANSWERS_BYTES };
        Sessions {
            group,
            capacity,
            known: BTreeMap::new(),
            responses: BTreeMap::new(),
            level: 0,
            limit_doublings: 0,
            deadlines: BTreeSet::new(),
            bytes: Shares::default(),
            headers: Shares::default(),
        }
    }

    /// Replaces the table with the stored records.
    pub(super) fn load(&mut self, view: &dyn View) -> Result<()> {
        self.known.clear();
        self.responses.clear();
        self.deadlines.clear();
        (self.bytes, self.headers) = Default::default();
        let mut range = keys::session_range(self.group);
        loop {
            let page = view.scan(Family::Meta, range.clone(), false, PAGE, usize::MAX)?;
            let Some((last, _)) = page.last() else { break };
            range.start = [last.as_ref(), &[0]].concat();
            for (key, value) in page {
                let (id, sequence) = keys::parse_session(&key).ok_or_else(corrupt)?;
                let session = self.known.entry(id).or_default();
                if sequence == HEADER {
                    let (stored, owner) = decode_owned::<Header>(&value)?;
                    session.set_owner(owner, &mut self.headers);
                    session.header.lowest = stored.lowest;
                    session.extend_deadline(stored.not_after_ms);
                    continue;
                }
                let (record, owner) = decode_owned(&value)?;
                let record = Record { owner, ..record };
                self.deadlines.insert((record.not_after_ms, id, sequence));
                session.extend_deadline(record.not_after_ms);
                self.bytes.add(record.owner, record.weight());
                session.responses += 1;
                self.responses.insert((id, sequence), record);
            }
        }
        for (id, session) in &self.known {
            self.deadlines.insert((session.header.not_after_ms, *id, HEADER));
        }
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        self.known.len()
    }

    /// The last deadline of any recorded command; 0 if there is none.
    pub(super) fn last_deadline(&self) -> u64 {
        self.deadlines.last().map_or(0, |(not_after_ms, ..)| *not_after_ms)
    }

    /// Decides how to handle a command at log time `now_ms`.
    pub(super) fn classify<B>(&self, command: &Command<B>, now_ms: u64) -> Verdict {
        if command.sequence == HEADER {
            return Verdict::Refused(Kind::InvalidArgument);
        }
        if let Some(kind) = deadline_error(command, now_ms) {
            return Verdict::Refused(kind);
        }
        let [sessions, bytes] = self.limits();
        let full = self.bytes.total() >= bytes
            || self.bytes.would_exceed(
                command.owner,
                max_response_weight(&command.mutation),
                bytes,
            );
        match self.known.get(&command.session) {
            None if full || !self.admits_session(command.owner, sessions) => {
                Verdict::Refused(Kind::Overloaded)
            }
            None => Verdict::Fresh,
            Some(session) => match self.responses.get(&(command.session, command.sequence)) {
                Some(record) => Verdict::Duplicate(record.outcome.clone()),
                // The response was acknowledged and discarded.
                None if command.sequence < session.header.lowest => {
                    Verdict::Refused(Kind::SessionExpired)
                }
                None if session.responses >= self.capacity.responses || full => {
                    Verdict::Refused(Kind::Overloaded)
                }
                None => Verdict::Fresh,
            },
        }
    }

    /// The limits on sessions, and on the bytes of their results.
    fn limits(&self) -> [usize; 2] {
        let limits = match self.level >= level::MANY_SESSIONS {
            true => [limits::MANY_SESSIONS_PER_PARTITION, 2 * self.capacity.bytes],
            false => [self.capacity.sessions, self.capacity.bytes],
        };
        limits.map(|limit| limit << self.limit_doublings)
    }

    /// Whether the children of a split could still take writes. Each inherits all sessions, but has half of the
    /// parent's limits if those were scaled up.
    pub(super) fn fits_children(&self) -> bool {
        let [sessions, bytes] = self.limits().map(|limit| limit * 3 / 8);
        self.limit_doublings == 0 || (self.known.len() <= sessions && self.bytes.total() <= bytes)
    }

    fn admits_session(&self, owner: Owner, limit: usize) -> bool {
        // An upper bound on its sessions, each of which has a stored header or a response.
        let held = self.headers.held(owner) + self.bytes.held(owner) / RESPONSE_BYTES;
        is_within_share(held, self.known.len() + 1, limit)
    }

    /// Discards the responses that a command acknowledges. Runs before admission, because it may free the space needed.
    pub(super) fn discard_acknowledged<B>(
        &mut self,
        command: &Command<B>,
        batch: &mut Batch,
    ) -> Result<()> {
        let id = command.session;
        // A command must not acknowledge itself, whatever number its client sends.
        let lowest = command.lowest_unanswered.min(command.sequence);
        let known = self.known.get_mut(&id);
        let Some(session) = known.filter(|session| session.header.lowest < lowest) else {
            return Ok(());
        };
        session.header.lowest = lowest;
        session.set_owner(command.owner, &mut self.headers);
        let header = encode_owned(&session.header, command.owner)?;
        batch.put(Family::Meta, keys::session(self.group, id, HEADER), header);
        for ((_, sequence), record) in self.responses.extract_if((id, 0)..(id, lowest), |_, _| true)
        {
            session.responses -= 1;
            self.bytes.remove(record.owner, record.weight());
            self.deadlines.remove(&(record.not_after_ms, id, sequence));
            batch.delete(Family::Meta, keys::session(self.group, id, sequence));
        }
        Ok(())
    }

    /// Caches a response.
    pub(super) fn cache_response<B>(
        &mut self,
        command: &Command<B>,
        outcome: Outcome,
        batch: &mut Batch,
    ) -> Result<()> {
        let id = command.session;
        let session = self.known.entry(id).or_default();
        self.deadlines.remove(&(session.header.not_after_ms, id, HEADER));
        session.extend_deadline(command.not_after_ms);
        self.deadlines.insert((session.header.not_after_ms, id, HEADER));
        self.discard_acknowledged(command, batch)?;
        let record = Record { not_after_ms: command.not_after_ms, outcome, owner: command.owner };
        let stored = encode_owned(&record, record.owner)?;
        batch.put(Family::Meta, keys::session(self.group, id, command.sequence), stored);
        self.deadlines.insert((record.not_after_ms, id, command.sequence));
        self.bytes.add(record.owner, record.weight());
        self.known.entry(id).or_default().responses += 1;
        self.responses.insert((id, command.sequence), record);
        Ok(())
    }

    /// Removes responses and sessions whose deadline is before log time `now_ms`.
    pub(super) fn expire(&mut self, now_ms: u64, batch: &mut Batch) {
        while let Some(&(not_after_ms, id, sequence)) = self.deadlines.first() {
            if not_after_ms >= now_ms {
                return;
            }
            self.deadlines.pop_first();
            batch.delete(Family::Meta, keys::session(self.group, id, sequence));
            if sequence == HEADER {
                // Its responses expire no later, so this loop removes them as well.
                if let Some(mut session) = self.known.remove(&id) {
                    session.set_owner(Owner::NONE, &mut self.headers);
                }
            } else if let Some(record) = self.responses.remove(&(id, sequence)) {
                self.known.entry(id).and_modify(|session| session.responses -= 1);
                self.bytes.remove(record.owner, record.weight());
            }
        }
    }
}

/// A command's stored response, or a rejection if that may have been discarded. `None` if it was not applied. Blocks.
pub(super) fn stored_response(
    engine: &dyn Engine,
    group: GroupId,
    (id, sequence): (SessionId, u64),
    not_after_ms: u64,
) -> Result<Option<Outcome>> {
    // In this order, because the later records explain why an earlier one is gone.
    let get = |key: Vec<u8>| engine.get(Family::Meta, &key);
    if sequence != HEADER
        && let Some(stored) = get(keys::session(group, id, sequence))?
    {
        return Ok(Some(decode_owned::<Record>(&stored)?.0.outcome));
    }
    let session: Header = decode_or_default(get(keys::session(group, id, HEADER))?)?;
    let now_ms = decode_or_default::<records::Header>(get(keys::state(group))?)?.time_ms;
    let late = not_after_ms < now_ms;
    let refused =
        Outcome::Refused { code: Kind::SessionExpired.code(), revision: late.then_some(now_ms) };
    Ok((late || sequence < session.lowest).then_some(refused))
}

/// The error kind if a command's deadline has passed or is too far ahead of log time.
pub(super) fn deadline_error<B>(command: &Command<B>, now_ms: u64) -> Option<Kind> {
    if command.not_after_ms < now_ms {
        return Some(Kind::SessionExpired);
    }
    // A distant deadline would retain the session for too long.
    let beyond = command.not_after_ms > now_ms.saturating_add(limits::DEADLINE_MS);
    beyond.then_some(Kind::InvalidArgument)
}

impl Session {
    fn set_owner(&mut self, owner: Owner, headers: &mut Shares) {
        if owner != self.owner {
            headers.remove(self.owner, (self.owner != Owner::NONE).into());
            headers.add(owner, (owner != Owner::NONE).into());
            self.owner = owner;
        }
    }

    fn extend_deadline(&mut self, not_after_ms: u64) {
        self.header.not_after_ms = self.header.not_after_ms.max(not_after_ms);
    }
}

/// An upper bound on the size of a mutation's response.
fn max_response_weight<B>(mutation: &Mutation<B>) -> usize {
    let parts = match mutation {
        Mutation::Batch { changes } => changes.len(),
        Mutation::Commit { part, votes, .. } => match votes.as_deref() {
            Some(Votes::Prepared { results, .. }) => results.len(),
            _ => part.writes.len(),
        },
        _ => 0,
    };
    RESPONSE_BYTES + parts * RESPONSE_ITEM_BYTES
}

fn corrupt() -> Error {
    Error::new(Kind::Corruption, "stored session record does not parse")
}

#[cfg(test)]
#[path = "sessions_test.rs"]
mod tests;
