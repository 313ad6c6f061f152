//! A reference model of the logs, for checking that acknowledged records survive a disk failure at
//! any point.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use bytes::Bytes;

use super::fake_disk::{Event, FakeDisk, TIMEOUT};
use crate::wal::tests::{all, position, records, small, start, tag as tagged, until};
use crate::wal::{Done, Options, Position, Record, Result, State, Tag, Wal};

pub(crate) const DIR: &str = "log";

pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

pub(crate) fn open(disk: &FakeDisk) -> Result<Wal> {
    Wal::open_on(Arc::new(disk.clone()), Path::new(DIR), tiny())
}

pub(crate) fn tiny() -> Options {
    Options { segment_bytes: 4096, cache_bytes: 1500, batch_bytes: 1024, ..small() }
}

/// The expected contents of one log.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct Expected {
    purged: Option<Position>,
    entries: Vec<Record>,
    vote: Option<Bytes>,
}

impl Expected {
    fn last(&self) -> Option<Position> {
        self.entries.last().map(|entry| entry.position).or(self.purged)
    }
}

/// All non-empty logs.
pub(crate) type Model = BTreeMap<Tag, Expected>;

/// The actual contents of the logs, and the steps that saved their committed positions.
pub(crate) fn actual(wal: &Wal) -> (Model, BTreeMap<Tag, u64>) {
    let mut model = Model::new();
    let mut committed = BTreeMap::new();
    for tag in wal.tags() {
        let log = wal.log(tag).unwrap();
        let State { purged, last, vote, committed: saved } = log.state();
        let expected = Expected { purged, entries: all(&log), vote };
        assert_eq!(expected.last(), last);
        if expected != Expected::default() {
            model.insert(tag, expected);
        }
        if let Some(saved) = saved {
            committed.insert(tag, u64::from_le_bytes(saved[..8].try_into().unwrap()));
        }
    }
    (model, committed)
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Append {
        tag: u16,
        count: u64,
        size: usize,
    },
    Truncate {
        tag: u16,
        back: usize,
    },
    Purge {
        tag: u16,
        ahead: u64,
    },
    Vote {
        tag: u16,
    },
    Commit {
        tag: u16,
    },
    Remove {
        tag: u16,
    },
    /// Blocks syncs.
    PauseSyncs,
    /// Resumes syncs and waits for all earlier steps.
    Wait,
}

/// Applies step `number` to the log and the model.
pub(crate) fn apply_step(step: &Step, number: u64, wal: &Wal, model: &mut Model, done: Done) {
    let of = |tag: &u16| (tagged(*tag), wal.log(tagged(*tag)));
    match step {
        Step::Append { tag, count, size } => {
            let (tag, log) = of(tag);
            let expected = model.entry(tag).or_default();
            let first = expected.last().map_or(0, |last| last.index + 1);
            let new = records(number, first..=first + count - 1, *size);
            expected.entries.extend(new.clone());
            log.unwrap().append(new, done);
        }
        Step::Truncate { tag, back } => {
            let (tag, log) = of(tag);
            let expected = model.entry(tag).or_default();
            let keep = expected.entries.len().saturating_sub(*back);
            expected.entries.truncate(keep);
            log.unwrap().truncate_after(expected.last(), done);
        }
        Step::Purge { tag, ahead } => {
            let (tag, log) = of(tag);
            let expected = model.entry(tag).or_default();
            let purge_index = expected.purged.map_or(0, |purged| purged.index) + ahead;
            let upto = expected.entries.iter().find(|entry| entry.position.index == purge_index);
            let upto = upto.map_or(position(number, purge_index), |entry| entry.position);
            if expected.purged.is_none_or(|purged| purged.index < upto.index) {
                expected.purged = Some(upto);
                expected.entries.retain(|entry| entry.position.index > purge_index);
            }
            log.unwrap().purge(upto, done);
        }
        Step::Vote { tag } => {
            let (tag, log) = of(tag);
            let vote = Bytes::from(number.to_le_bytes().repeat(4));
            model.entry(tag).or_default().vote = Some(vote.clone());
            log.unwrap().save_vote(vote, done);
        }
        Step::Commit { tag } => {
            of(tag).1.unwrap().save_committed(Bytes::from(number.to_le_bytes().to_vec()));
            done(Ok(()));
        }
        Step::Remove { tag } => {
            let (tag, log) = of(tag);
            model.remove(&tag);
            log.unwrap().remove(done);
        }
        Step::PauseSyncs | Step::Wait => done(Ok(())),
    }
    model.retain(|_, expected| *expected != Expected::default());
}

/// The kinds of journal annotation, stored in the lowest bits.
const ISSUED: u64 = 0;
const ACKNOWLEDGED: u64 = 1;
const OPENING: u64 = 2;
const OPENED: u64 = 3;
const CLOSING: u64 = 4;
const NOTHING: u64 = 5;

const fn note(number: u64, what: u64) -> u64 {
    number << 3 | what
}

/// A no-op placeholder event.
pub(crate) const NO_EVENT: Event = Event::Note(note(0, NOTHING));

/// The lifecycle phase of a log.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Phase {
    Opening,
    Open,
    Closing,
}

/// The phase after these events.
pub(crate) fn phase(events: &[Event]) -> Phase {
    let phase = |event: &Event| match event {
        Event::Note(noted) => match noted & 7 {
            OPENING => Some(Phase::Opening),
            OPENED => Some(Phase::Open),
            CLOSING => Some(Phase::Closing),
            _ => None,
        },
        _ => None,
    };
    events.iter().rev().find_map(phase).unwrap_or(Phase::Opening)
}

/// How steps are issued.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Mode {
    /// Without waiting.
    Pipelined,
    /// Each after the previous step and its background work have finished.
    Sequential,
}

/// The expected contents after each step, for each process that opened the log.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The offset of the step numbers.
    base: u64,
    runs: Vec<Run>,
}

#[derive(Debug)]
struct Run {
    /// The journal index at which the log was opened.
    opened: usize,
    /// The offset of the step numbers.
    base: u64,
    /// The contents at the start and after each step.
    models: Vec<Model>,
}

impl History {
    /// A history for a new journal, with step numbers that continue from `before`.
    pub(crate) fn following(before: &History) -> History {
        History { base: before.base + before.runs.len() as u64 * 1000, runs: Vec::new() }
    }

    /// Opens the log, runs the steps and closes it. Returns the journal's length before closing, and the full journal.
    pub(crate) fn run(
        &mut self,
        disk: &FakeDisk,
        steps: &[Step],
        mode: Mode,
    ) -> (usize, Vec<Event>) {
        disk.note(note(0, OPENING));
        let wal = open(disk).unwrap();
        let opened = disk.journal().len();
        disk.note(note(0, OPENED));
        let base = self.base + self.runs.len() as u64 * 1000;
        let mut models = vec![actual(&wal).0];
        let mut waiting: Vec<Receiver<Result<()>>> = Vec::new();
        for (at, step) in steps.iter().enumerate() {
            let number = at as u64 + 1;
            match step {
                Step::PauseSyncs => disk.pause_syncs(),
                Step::Wait => {
                    disk.resume_syncs();
                    waiting.drain(..).for_each(|r| r.recv_timeout(TIMEOUT).unwrap().unwrap());
                }
                _ => {}
            }
            let mut model = models.last().unwrap().clone();
            disk.note(note(number, ISSUED));
            let noted = disk.clone();
            let waits = !matches!(step, Step::PauseSyncs | Step::Wait | Step::Commit { .. });
            let outcome = start(|done| {
                let done: Done = Box::new(move |result| {
                    if waits {
                        noted.note(note(number, ACKNOWLEDGED));
                    }
                    done(result);
                });
                apply_step(step, base + number, &wal, &mut model, done);
            });
            models.push(model);
            if mode == Mode::Sequential {
                outcome.recv_timeout(TIMEOUT).unwrap().unwrap();
                wait_until_idle(disk, &wal);
            } else {
                waiting.push(outcome);
            }
        }
        disk.resume_syncs();
        waiting.iter().for_each(|r| r.recv_timeout(TIMEOUT).unwrap().unwrap());
        assert_eq!(&actual(&wal).0, models.last().unwrap());
        self.runs.push(Run { opened, base, models });
        let closing = disk.journal().len();
        disk.note(note(0, CLOSING));
        wal.close().unwrap();
        (closing, disk.journal())
    }

    /// Recovers the files and returns their contents. Checks that they include every step acknowledged in `events`,
    /// and only issued steps.
    pub(crate) fn check(&self, events: &[Event], files: Files) -> Result<Model, String> {
        let wal = open(&FakeDisk::with(files)).map_err(|error| error.to_string())?;
        let (model, committed) = actual(&wal);
        let started = |run: &&Run| run.opened < events.len();
        let Some(run) = self.runs.iter().rev().find(started) else {
            let initial = self.runs.first().map(|run| &run.models[0]);
            return match initial {
                Some(initial) if *initial != model => Err(format!("{model:#?}")),
                _ => Ok(model),
            };
        };
        let mut issued = 0;
        let mut acknowledged = 0;
        for event in &events[run.opened..] {
            if let Event::Note(noted) = event {
                match (noted >> 3, noted & 7) {
                    (number, ISSUED) => issued = number,
                    (number, ACKNOWLEDGED) => acknowledged = acknowledged.max(number),
                    _ => {}
                }
            }
        }
        let fits = |at: &u64| run.models[*at as usize] == model;
        let Some(at) = (acknowledged..=issued).rev().find(fits) else {
            return Err(format!("after {acknowledged} to {issued} steps: {model:#?}"));
        };
        if committed.values().any(|saved| *saved > run.base + at) {
            return Err(format!("a committed position is ahead: {committed:?} of {at}"));
        }
        Ok(model)
    }
}

/// Waits until the end marker is written and the maintenance thread is idle.
pub(crate) fn wait_until_idle(disk: &FakeDisk, wal: &Wal) {
    until(|| {
        let before = disk.journal().len();
        has_end_marker(&disk.journal()) && wal.owner.shared.maintenance.is_idle() && {
            let journal = disk.journal();
            journal.len() == before && has_end_marker(&journal)
        }
    });
}

/// Whether the last batch is an end marker: empty and unsynced.
fn has_end_marker(journal: &[Event]) -> bool {
    let last = journal.iter().rposition(is_batch);
    let Some(last) = last else { return true };
    let Event::Write { inode, .. } = &journal[last] else { return false };
    is_empty_batch(&journal[last]) && !journal[last..].contains(&Event::Sync(*inode))
}

/// Whether the event writes a batch.
pub(crate) fn is_batch(event: &Event) -> bool {
    matches!(event, Event::Write { bytes, .. } if bytes.starts_with(b"dkvbatch"))
}

/// Whether the event writes a batch without records.
pub(crate) fn is_empty_batch(event: &Event) -> bool {
    is_batch(event) && matches!(event, Event::Write { bytes, .. } if bytes[28..32] == [0; 4])
}

/// Whether the event writes a batch with records.
pub(crate) fn has_records(event: &Event) -> bool {
    is_batch(event) && !is_empty_batch(event)
}

pub(crate) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// Steps of several groups that span several segments when run sequentially. The first segments are recycled.
pub(crate) fn several_segments() -> Vec<Step> {
    let mut steps = vec![
        Step::Append { tag: 0, count: 2, size: 40 },
        Step::Vote { tag: 0 },
        Step::Purge { tag: 0, ahead: 0 },
    ];
    for _ in 0..9 {
        steps.push(Step::Append { tag: 1, count: 1, size: 900 });
        steps.push(Step::Append { tag: 2, count: 2, size: 90 });
    }
    steps.push(Step::Purge { tag: 1, ahead: 9 });
    steps.push(Step::Purge { tag: 2, ahead: 17 });
    for _ in 0..6 {
        steps.push(Step::Append { tag: 1, count: 1, size: 600 });
        steps.push(Step::Append { tag: 3, count: 3, size: 30 });
        steps.push(Step::Vote { tag: 2 });
    }
    steps.push(Step::Purge { tag: 1, ahead: 2 });
    steps.push(Step::Purge { tag: 3, ahead: 6 });
    steps.push(Step::Truncate { tag: 3, back: 2 });
    steps
}

/// The number of times a segment file was recycled.
pub(crate) fn reused(journal: &[Event]) -> usize {
    let mut freed = Vec::new();
    let reused = journal.iter().filter(|event| match event {
        Event::Rename(from, to) if has_extension(from, "log") => {
            freed.push(to.clone());
            false
        }
        Event::Rename(from, to) => has_extension(to, "log") && freed.contains(from),
        _ => false,
    });
    reused.count()
}

/// A seeded xorshift generator.
pub(crate) fn random(seed: u64) -> impl FnMut() -> u64 {
    let mut state = seed | 1;
    move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    }
}
