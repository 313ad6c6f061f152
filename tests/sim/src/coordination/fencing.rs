//! Checks that the lock has one holder at a time, and that only that holder's fenced writes apply.

use std::time::Duration;

use super::history::{Grant, GrantId, History, Read};
use crate::transactions::Outcome;

/// Checks the acquisitions and the fenced writes.
pub fn check(history: &History) -> Result<(), String> {
    check_tokens(history)?;
    for write in history.writes.iter().filter(|write| write.outcome == Outcome::Committed) {
        let Some(grant) = write.fence else { continue };
        if write.invoked >= ended(history, grant) {
            return Err(format!("a fenced write began after its lock had ended: {write:?}"));
        }
    }
    // The events also show the writes with an unknown outcome.
    for (key, events) in history.changes() {
        let mut largest = None;
        for event in events {
            let Some(write) = event.value.map(|id| &history.writes[id]) else { continue };
            let Some(grant) = write.fence else { continue };
            let token = history.grants[grant].token;
            let ended = ended(history, grant);
            if token < largest {
                return Err(format!("a fenced write follows one with a larger token: {write:?}"));
            }
            largest = token;
            let missed = |read: &Read| {
                read.key == key && read.invoked >= ended && read.revision < event.revision
            };
            if write.invoked >= ended || history.reads.iter().any(missed) {
                return Err(format!("a fenced write applied after its lock had ended: {write:?}"));
            }
        }
    }
    Ok(())
}

fn acquisitions(history: &History) -> impl Iterator<Item = &Grant> {
    history.grants.iter().filter(|grant| grant.token.is_some())
}

/// When an acquisition was first known to have ended: by its release, or by an acquisition with a larger token.
fn ended(history: &History, grant: GrantId) -> Duration {
    let grant = &history.grants[grant];
    let later = acquisitions(history).filter(|other| other.token > grant.token);
    later.map(|other| other.returned).chain(grant.ended).min().unwrap_or(Duration::MAX)
}

fn check_tokens(history: &History) -> Result<(), String> {
    let mut sorted: Vec<&Grant> = acquisitions(history).collect();
    sorted.sort_by_key(|grant| grant.token);
    for (index, first) in sorted.iter().enumerate() {
        for second in &sorted[index + 1..] {
            if first.token == second.token || second.returned < first.invoked {
                return Err(format!("lock tokens do not grow: {first:?} and {second:?}"));
            }
            if second.returned < first.held_until {
                return Err(format!("the lock had two holders: {first:?} and {second:?}"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history::{Effect, second};
    use super::*;
    use crate::transactions::assert_rejected;

    /// Acquisitions at the seconds 10 and 20, and a fenced write of the first.
    fn check_changed(change: impl FnOnce(&mut History)) -> Result<(), String> {
        let grant = |token, at| Grant {
            token: Some(token),
            invoked: second(at - 1),
            returned: second(at),
            held_until: second(at + 5),
            ..Grant::default()
        };
        let mut history =
            History { grants: vec![grant(1, 10), grant(2, 20)], ..History::default() };
        history.apply(Effect::Put, 12).fence = Some(0);
        change(&mut history);
        check(&history)
    }

    #[test]
    fn rejects_tokens_that_do_not_grow_and_overlapping_holders() {
        assert_eq!(check_changed(|_| {}), Ok(()));
        assert_rejected(check_changed(|one| one.grants[0].token = Some(2)), "do not grow");
        assert_rejected(check_changed(|one| one.grants[0].token = Some(3)), "do not grow");
        assert_rejected(check_changed(|one| one.grants[0].held_until = second(21)), "two holders");
    }

    #[test]
    fn rejects_a_write_that_began_after_the_next_acquisition_or_the_release() {
        assert_eq!(check_changed(|one| one.apply(Effect::Put, 19).fence = Some(0)), Ok(()));
        assert_rejected(
            check_changed(|one| one.apply(Effect::Delete, 21).fence = Some(0)),
            "began after",
        );
        assert_rejected(check_changed(|one| one.grants[0].ended = Some(second(11))), "began after");
    }

    #[test]
    fn rejects_a_delayed_write_that_is_ordered_after_the_next_holder() {
        let after_read = |revision| {
            check_changed(|history| {
                history.writes[0].outcome = Outcome::Unknown;
                history.read(None, revision, 21);
            })
        };
        assert_eq!(after_read(1), Ok(()));
        assert_rejected(after_read(0), "applied after");
        let after_write = |history: &mut History| {
            history.apply(Effect::Put, 21).fence = Some(1);
            let delayed = history.apply(Effect::Put, 14);
            delayed.fence = Some(0);
            delayed.outcome = Outcome::Unknown;
        };
        assert_rejected(check_changed(after_write), "larger token");
    }
}
