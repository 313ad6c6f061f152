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

use serde::{Deserialize, Serialize};

use super::records::{decode_or_default, decode_owned, encode_owned};
use crate::engine::{Batch, Engine, Family, View, keys};
use crate::types::level::{self, FeatureLevel};
use crate::types::share::is_within_share;
use crate::types::transaction::Votes;
use crate::types::{
    Command, Error, GroupId, Kind, Mutation, Outcome, Owner, Result, SessionId, Shares, limits,
};

/// The number under which a session's header is stored; commands count from 1.
const HEADER: u64 = 0;
/// How many stored records are read at once.
const PAGE: usize = 4096;
/// About what an answer takes in memory, with what leads to it; and each part of the answer to a batch.
const ANSWER: usize = 128;
const ANSWER_PART: usize = 32;

/// What to do with a command that arrives.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is new: apply it.
    Fresh,
    /// It was applied before: this was the answer.
    Known(Outcome),
    /// It may have been applied before, or there is no room to remember it: refuse it.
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
    /// About what it takes in memory; the same on every replica, whatever it is built for.
    fn weight(&self) -> usize {
        match &self.outcome {
            Outcome::Batch { outcomes } => ANSWER + outcomes.len() * ANSWER_PART,
            Outcome::Committed { results, .. } => ANSWER + results.len() * ANSWER_PART,
            Outcome::ClaimedMany(jobs) => ANSWER + jobs.len() * ANSWER_PART,
            _ => ANSWER,
        }
    }
}

/// What is kept of a session besides its answers.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Header {
    /// Its lowest unanswered command.
    lowest: u64,
    /// The largest deadline of all its commands. It is stored whenever answers make way for `lowest`;
    /// in between it may lag behind the answers' own, which are stored as well.
    not_after_ms: u64,
}

#[derive(Default)]
struct Session {
    header: Header,
    /// The owner of its stored header, if it has one.
    owner: Owner,
    /// How many of its answers are kept.
    answers: usize,
}

/// How much there is room for.
struct Room {
    sessions: usize,
    /// Of each session.
    answers: usize,
    /// Of all answers; the last one may go beyond.
    bytes: usize,
}

/// The answers of one partition.
pub(super) struct Sessions {
    group: GroupId,
    room: Room,
    known: BTreeMap<SessionId, Session>,
    /// By session and sequence. One map for all: most sessions of short-lived clients have a single answer.
    answers: BTreeMap<(SessionId, u64), Record>,
    /// The feature level of the entry being applied, which selects the limits.
    pub(super) level: FeatureLevel,
    pub(super) limit_doublings: u32,
    /// When what is forgotten; a session as a whole under the number of its header.
    deadlines: BTreeSet<(u64, SessionId, u64)>,
    /// What the answers weigh.
    bytes: Shares,
    /// Counts the stored headers that have an owner.
    headers: Shares,
}

impl Sessions {
    /// With room for that many sessions.
    pub(super) fn new(group: GroupId, sessions: usize) -> Sessions {
        let answers = limits::ANSWERS_PER_SESSION;
        let room = Room { sessions, answers, bytes: limits::ANSWERS_BYTES };
        Sessions {
            group,
            room,
            known: BTreeMap::new(),
            answers: BTreeMap::new(),
            level: 0,
            limit_doublings: 0,
            deadlines: BTreeSet::new(),
            bytes: Shares::default(),
            headers: Shares::default(),
        }
    }

    /// Reads all answers from the engine.
    pub(super) fn load(&mut self, view: &dyn View) -> Result<()> {
        self.known.clear();
        self.answers.clear();
        self.deadlines.clear();
        (self.bytes, self.headers) = Default::default();
        let mut range = keys::session_range(self.group);
        loop {
            let page = view.scan(Family::Meta, range.clone(), false, PAGE, usize::MAX)?;
            let Some((last, _)) = page.last() else { break };
            range.start = [last.as_ref(), &[0]].concat();
            for (key, value) in page {
                let (id, sequence) = keys::parse_session(&key).ok_or_else(damaged)?;
                let session = self.known.entry(id).or_default();
                if sequence == HEADER {
                    let (stored, owner) = decode_owned::<Header>(&value)?;
                    session.set_owner(owner, &mut self.headers);
                    session.header.lowest = stored.lowest;
                    session.outlasts(stored.not_after_ms);
                    continue;
                }
                let (record, owner) = decode_owned(&value)?;
                let record = Record { owner, ..record };
                self.deadlines.insert((record.not_after_ms, id, sequence));
                session.outlasts(record.not_after_ms);
                self.bytes.add(record.owner, record.weight());
                session.answers += 1;
                self.answers.insert((id, sequence), record);
            }
        }
        for (id, session) in &self.known {
            self.deadlines.insert((session.header.not_after_ms, *id, HEADER));
        }
        Ok(())
    }

    /// How many sessions are remembered.
    pub(super) fn len(&self) -> usize {
        self.known.len()
    }

    /// The last deadline of any remembered command; 0 if there is none.
    pub(super) fn last_deadline(&self) -> u64 {
        self.deadlines.last().map_or(0, |(not_after_ms, ..)| *not_after_ms)
    }

    /// What to do with a command, at that log time.
    pub(super) fn judge<B>(&self, command: &Command<B>, now_ms: u64) -> Verdict {
        if command.sequence == HEADER {
            return Verdict::Refused(Kind::InvalidArgument);
        }
        if let Some(kind) = untimely(command, now_ms) {
            return Verdict::Refused(kind);
        }
        let [sessions, bytes] = self.limits();
        let full = self.bytes.total() >= bytes
            || self.bytes.would_exceed(command.owner, answer_weight(&command.mutation), bytes);
        match self.known.get(&command.session) {
            None if full || !self.admits_session(command.owner, sessions) => {
                Verdict::Refused(Kind::Overloaded)
            }
            None => Verdict::Fresh,
            Some(session) => match self.answers.get(&(command.session, command.sequence)) {
                Some(record) => Verdict::Known(record.outcome.clone()),
                // The session said it had that answer, and it was forgotten.
                None if command.sequence < session.header.lowest => {
                    Verdict::Refused(Kind::SessionExpired)
                }
                None if session.answers >= self.room.answers || full => {
                    Verdict::Refused(Kind::Overloaded)
                }
                None => Verdict::Fresh,
            },
        }
    }

    /// The limits on sessions, and on the bytes of their results.
    fn limits(&self) -> [usize; 2] {
        let limits = match self.level >= level::MANY_SESSIONS {
            true => [limits::MANY_SESSIONS_PER_PARTITION, 2 * self.room.bytes],
            false => [self.room.sessions, self.room.bytes],
        };
        limits.map(|limit| limit << self.limit_doublings)
    }

    /// Whether the children of a split could still take writes. Each inherits all sessions, but half of a doubled limit.
    pub(super) fn fits_children(&self) -> bool {
        let [sessions, bytes] = self.limits().map(|limit| limit * 3 / 8);
        self.limit_doublings == 0 || (self.known.len() <= sessions && self.bytes.total() <= bytes)
    }

    fn admits_session(&self, owner: Owner, limit: usize) -> bool {
        // An upper bound on its sessions, each of which has a stored header or an answer.
        let held = self.headers.held(owner) + self.bytes.held(owner) / ANSWER;
        is_within_share(held, self.known.len() + 1, limit)
    }

    /// Forgets the answers that the session says it has: with every command, for one that finds no room
    /// may make some.
    pub(super) fn forget<B>(&mut self, command: &Command<B>, batch: &mut Batch) -> Result<()> {
        let id = command.session;
        let lowest = command.lowest_unanswered.min(command.sequence);
        let known = self.known.get_mut(&id);
        let Some(session) = known.filter(|session| session.header.lowest < lowest) else {
            return Ok(());
        };
        session.header.lowest = lowest;
        session.set_owner(command.owner, &mut self.headers);
        let header = encode_owned(&session.header, command.owner)?;
        batch.put(Family::Meta, keys::session(self.group, id, HEADER), header);
        for ((_, sequence), record) in self.answers.extract_if((id, 0)..(id, lowest), |_, _| true) {
            session.answers -= 1;
            self.bytes.remove(record.owner, record.weight());
            self.deadlines.remove(&(record.not_after_ms, id, sequence));
            batch.delete(Family::Meta, keys::session(self.group, id, sequence));
        }
        Ok(())
    }

    /// Remembers an answer.
    pub(super) fn remember<B>(
        &mut self,
        command: &Command<B>,
        outcome: Outcome,
        batch: &mut Batch,
    ) -> Result<()> {
        let id = command.session;
        let session = self.known.entry(id).or_default();
        self.deadlines.remove(&(session.header.not_after_ms, id, HEADER));
        session.outlasts(command.not_after_ms);
        self.deadlines.insert((session.header.not_after_ms, id, HEADER));
        self.forget(command, batch)?;
        let record = Record { not_after_ms: command.not_after_ms, outcome, owner: command.owner };
        let stored = encode_owned(&record, record.owner)?;
        batch.put(Family::Meta, keys::session(self.group, id, command.sequence), stored);
        self.deadlines.insert((record.not_after_ms, id, command.sequence));
        self.bytes.add(record.owner, record.weight());
        self.known.entry(id).or_default().answers += 1;
        self.answers.insert((id, command.sequence), record);
        Ok(())
    }

    /// Forgets what nobody may ask for any more at that log time.
    pub(super) fn expire(&mut self, now_ms: u64, batch: &mut Batch) {
        while let Some(&(not_after_ms, id, sequence)) = self.deadlines.first() {
            if not_after_ms >= now_ms {
                return;
            }
            self.deadlines.pop_first();
            batch.delete(Family::Meta, keys::session(self.group, id, sequence));
            if sequence == HEADER {
                // Its answers expire no later, so this loop removes them as well.
                if let Some(mut session) = self.known.remove(&id) {
                    session.set_owner(Owner::NONE, &mut self.headers);
                }
            } else if let Some(record) = self.answers.remove(&(id, sequence)) {
                self.known.entry(id).and_modify(|session| session.answers -= 1);
                self.bytes.remove(record.owner, record.weight());
            }
        }
    }
}

/// The stored answer to a command, or the refusal if that may have been forgotten. `None` if it was not applied. Blocks.
pub(super) fn stored_answer(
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
    let now_ms = decode_or_default::<super::apply::Header>(get(keys::state(group))?)?.time_ms;
    let late = not_after_ms < now_ms;
    let refused =
        Outcome::Refused { code: Kind::SessionExpired.code(), revision: late.then_some(now_ms) };
    Ok((late || sequence < session.lowest).then_some(refused))
}

/// What a command is refused with if its deadline does not fit that log time.
pub(super) fn untimely<B>(command: &Command<B>, now_ms: u64) -> Option<Kind> {
    if command.not_after_ms < now_ms {
        return Some(Kind::SessionExpired);
    }
    // Its session would be remembered for so long.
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

    fn outlasts(&mut self, not_after_ms: u64) {
        self.header.not_after_ms = self.header.not_after_ms.max(not_after_ms);
    }
}

/// The most that the answer to a mutation weighs.
fn answer_weight<B>(mutation: &Mutation<B>) -> usize {
    let parts = match mutation {
        Mutation::Batch { changes } => changes.len(),
        Mutation::Commit { part, votes, .. } => match votes.as_deref() {
            Some(Votes::Prepared { results, .. }) => results.len(),
            _ => part.writes.len(),
        },
        _ => 0,
    };
    ANSWER + parts * ANSWER_PART
}

fn damaged() -> Error {
    Error::new(Kind::Corruption, "stored session record does not parse")
}

#[cfg(test)]
#[path = "sessions_test.rs"]
mod tests;
