//! Checks that watches deliver every change exactly once, in order per key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::history::{Effect, Event, History, State, WatchHistory, Write, by_key};
use crate::transactions::Outcome;

/// Checks all watches against the writes and against `last`, the final state.
///
/// # Errors
/// The first anomaly. An event that is still in flight counts as missing.
pub fn check(history: &History, last: &State) -> Result<(), String> {
    let changes = history.changes();
    let watches: Vec<_> = history.watches.iter().map(|watch| by_key(&watch.events)).collect();
    let mut keys: BTreeSet<&str> = history.writes.iter().map(|write| write.key.as_str()).collect();
    keys.extend(watches.iter().flat_map(BTreeMap::keys));
    keys.extend(last.keys().map(String::as_str));
    for key in keys {
        let events = changes.get(key).map_or(&[][..], Vec::as_slice);
        let log = Log { history, key, events };
        log.check().map_err(|reason| format!("`{key}`: {reason}"))?;
        let value = events.last().and_then(|event| event.value);
        let stored = last.get(key).copied();
        if value != stored {
            return Err(format!(
                "`{key}`: the events end with {value:?}, the final state is {stored:?}"
            ));
        }
        for (index, watch) in history.watches.iter().enumerate().skip(1) {
            let seen = watches[index].get(key).map_or(&[][..], Vec::as_slice);
            log.check_watch(watch, seen)
                .map_err(|reason| format!("`{key}` in watch {index}: {reason}"))?;
        }
    }
    history
        .rejected_cursor
        .as_ref()
        .map_or(Ok(()), |reason| Err(format!("cannot resume: {reason}")))
}

/// The events of one key in the reference watch.
struct Log<'a> {
    history: &'a History,
    key: &'a str,
    events: &'a [&'a Event],
}

impl Log<'_> {
    /// Checks the events against the writes. Deletes by expiry are checked in [`lifetimes`](super::lifetimes).
    fn check(&self) -> Result<(), String> {
        let mut values = BTreeSet::new();
        for (index, event) in self.events.iter().enumerate() {
            let previous = index.checked_sub(1).map(|index| self.events[index]);
            if previous.is_some_and(|previous| previous.revision >= event.revision) {
                return Err(format!("repeated or out of order: {event:?} after {previous:?}"));
            }
            let Some(id) = event.value else {
                if previous.and_then(|previous| previous.value).is_none() {
                    return Err(format!("a delete of an absent key: {event:?}"));
                }
                continue;
            };
            let write = &self.history.writes[id];
            let applied = write.outcome != Outcome::Aborted && write.effect == Effect::Put;
            let revision = write.revision.unwrap_or(event.revision);
            if !applied || write.key != self.key || revision != event.revision {
                return Err(format!("{event:?} does not match {write:?}"));
            }
            if !values.insert(id) {
                return Err(format!("repeated put: {event:?}"));
            }
            if index >= self.possible(write.invoked..write.returned).end
                && write.outcome == Outcome::Committed
            {
                return Err(format!("ordered after a later put: {write:?}"));
            }
        }
        let mut deletes = 0;
        for (id, write) in self.history.writes.iter().enumerate() {
            if write.key != self.key || write.outcome != Outcome::Committed {
                continue;
            }
            let delivered = match write.effect {
                Effect::Put => values.contains(&id),
                Effect::Delete => {
                    deletes += 1;
                    let mut possible = self.possible(write.invoked..write.returned);
                    possible.any(|index| self.events[index].value.is_none())
                        && deletes <= self.events.len() - values.len()
                }
                Effect::Nothing => true,
            };
            if !delivered {
                return Err(format!("missing event for {write:?}"));
            }
        }
        Ok(())
    }

    /// The indexes that a change within a time span can have: after all puts that were acknowledged before it, and
    /// before all puts that were invoked after it.
    fn possible(&self, span: Range<Duration>) -> Range<usize> {
        let put = |event: &Event| -> Option<&Write> { Some(&self.history.writes[event.value?]) };
        let before =
            |event: &&Event| put(event).is_some_and(|put| put.acknowledged_before(span.start));
        let after = |event: &&Event| put(event).is_some_and(|put| put.invoked > span.end);
        let start = self.events.iter().rposition(before).map_or(0, |index| index + 1);
        start..self.events.iter().position(after).unwrap_or(self.events.len())
    }

    /// Checks that another watch saw a contiguous part of the events, which begins and ends where it must.
    fn check_watch(&self, watch: &WatchHistory, seen: &[&Event]) -> Result<(), String> {
        let same =
            |one: &Event, other: &Event| (one.value, one.revision) == (other.value, other.revision);
        let absent_at =
            |position: usize| position == 0 || self.events[position - 1].value.is_none();
        // The most events that can have preceded the opening.
        let latest_start = self.possible(watch.invoked..watch.opened).end;
        let start = match seen.first() {
            Some(first) => {
                let start = self.events.iter().position(|event| same(event, first));
                start.ok_or_else(|| format!("{first:?} is not in the reference watch"))?
            }
            None if watch.closed => 0,
            None => self.events.len(),
        };
        if start > latest_start {
            return Err(format!("missing event at the start: {:?}", self.events[latest_start]));
        }
        for (index, event) in seen.iter().enumerate() {
            let expected = self.events.get(start + index);
            if !expected.is_some_and(|expected| same(expected, event)) {
                return Err(format!("got {event:?} instead of {expected:?}"));
            }
        }
        if let Some(missing) = self.events.get(start + seen.len()).filter(|_| !watch.closed) {
            return Err(format!("missing event at the end: {missing:?}"));
        }
        let Some((count, received)) = watch.synced else {
            let missing = watch.initial && !watch.closed;
            return if missing { Err("missing synced marker".into()) } else { Ok(()) };
        };
        // At the marker, the watcher must have a state that the key had between the opening and the marker.
        let current = self.possible(watch.invoked..received);
        let complete = match watch.events[..count].iter().filter(|one| one.key == self.key).count()
        {
            0 if seen.is_empty() && watch.closed => (current.start..=current.end).any(absent_at),
            0 => start >= current.start && absent_at(start),
            listed => start + listed >= current.start,
        };
        if complete { Ok(()) } else { Err("incomplete at the synced marker".into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::second;
    use super::*;
    use crate::transactions::assert_rejected;

    /// Puts 0 and 1, a delete, and put 3, at the seconds 10, 20, 30 and 40.
    fn history() -> History {
        let mut history = History::default();
        for (effect, at) in
            [(Effect::Put, 10), (Effect::Put, 20), (Effect::Delete, 30), (Effect::Put, 40)]
        {
            history.apply(effect, at);
        }
        history
    }

    fn check_changed(change: impl FnOnce(&mut History)) -> Result<(), String> {
        let mut history = history();
        change(&mut history);
        check(&history, &State::from([("k".into(), 3)]))
    }

    /// Adds a watch with a listing, opened at second 25, that got these events of the reference watch.
    fn check_watch(
        indexes: &[usize],
        before_marker: Option<usize>,
        closed: bool,
    ) -> Result<(), String> {
        check_changed(|history| {
            let events =
                indexes.iter().map(|index| history.watches[0].events[*index].clone()).collect();
            let synced = before_marker.map(|count| (count, second(27)));
            let invoked = second(25);
            let opened = second(26);
            history.watches.push(WatchHistory {
                initial: true,
                invoked,
                opened,
                events,
                synced,
                closed,
            });
        })
    }

    #[test]
    fn rejects_missing_events_unless_the_outcome_is_unknown() {
        assert_eq!(check_changed(|_| {}), Ok(()));
        for index in 0..4 {
            let dropped = |history: &mut History| drop(history.watches[0].events.remove(index));
            assert_rejected(check_changed(dropped), "missing event for");
        }
        let unknown = |history: &mut History| {
            history.watches[0].events.remove(0);
            history.writes[0].outcome = Outcome::Unknown;
        };
        assert_eq!(check_changed(unknown), Ok(()));
    }

    #[test]
    fn rejects_repeated_reordered_and_aborted_events() {
        let reordered = |history: &mut History| {
            let events = &mut history.watches[0].events;
            events[0].value = Some(1);
            events[1].value = Some(0);
        };
        assert_rejected(check_changed(reordered), "later put");
        assert_rejected(check_changed(|one| one.watches[0].events[1].revision = 1), "out of order");
        assert_rejected(check_changed(|one| one.emit(Some(3), 50)), "repeated put");
        assert_rejected(check_changed(|one| one.watches[0].events[1].value = None), "absent key");
        assert_rejected(check_changed(|one| one.writes[1].outcome = Outcome::Aborted), "not match");
        assert_rejected(check_changed(|one| one.writes[1].revision = Some(9)), "not match");
        assert_rejected(check_changed(|one| one.emit(None, 50)), "the final state");
        assert_rejected(check_changed(|one| one.rejected_cursor = Some("".into())), "resume");
    }

    #[test]
    fn a_later_watch_has_no_gap() {
        assert_eq!(check_watch(&[1, 2, 3], Some(1), false), Ok(()));
        assert_eq!(check_watch(&[1, 2], Some(1), true), Ok(()));
        assert_rejected(check_watch(&[1, 2], Some(1), false), "missing event at the end");
        assert_rejected(check_watch(&[1, 3], Some(1), false), "instead of");
        assert_rejected(check_watch(&[1, 2, 2, 3], Some(1), false), "instead of");
        assert_rejected(check_watch(&[], Some(0), false), "missing event at the start");
    }

    #[test]
    fn a_listing_is_complete_at_the_marker() {
        assert_eq!(check_watch(&[0, 1, 2, 3], Some(2), false), Ok(()));
        assert_rejected(check_watch(&[0, 1, 2, 3], Some(1), false), "incomplete");
        assert_rejected(check_watch(&[1, 2, 3], Some(0), false), "incomplete");
        assert_rejected(check_watch(&[1, 2, 3], None, false), "missing synced marker");
    }
}
