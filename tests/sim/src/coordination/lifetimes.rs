//! Checks that keys with a TTL or lease expire, never early, and never reappear.

use std::time::Duration;

use super::history::{Effect, History, Lifetime, State, Write};
use crate::machine::DRIFT;
use crate::transactions::Outcome;

/// The real time at which a TTL can end on the fastest clock, counted from the start of the call.
pub fn earliest_expiry(invoked: Duration, ttl: Duration) -> Duration {
    invoked + ttl - ttl * DRIFT as u32 / 1_000_000
}

/// Checks that no value with a TTL or lease is left. All holders must have ended.
pub fn expired(history: &History, last: &State) -> Result<(), String> {
    for write in last.values().map(|id| &history.writes[*id]) {
        if let Lifetime::Ttl { must_expire: true, .. } | Lifetime::Lease(_) = write.lifetime {
            return Err(format!("a key does not expire: {}", describe(history, write)));
        }
    }
    Ok(())
}

/// Checks the deletes in the reference watch, and the revocations.
pub fn check(history: &History) -> Result<(), String> {
    check_deletes(history)?;
    for write in &history.writes {
        if let Some(missed) = write.missed.filter(|missed| *missed < earliest_end(history, write)) {
            return Err(format!("vanished early, before {missed:?}: {write:?}"));
        }
    }
    for read in &history.reads {
        let missed = read.value.and_then(|id| history.writes[id].missed);
        if let Some(missed) = missed.filter(|missed| *missed <= read.invoked) {
            return Err(format!("an expired key returned after {missed:?}: {read:?}"));
        }
    }
    for grant in &history.grants {
        if grant.refused.is_some_and(|refused| refused < grant.held_until) {
            return Err(format!("a write was refused while its lease or lock was held: {grant:?}"));
        }
    }
    check_revocations(history)
}

fn earliest_end(history: &History, write: &Write) -> Duration {
    match write.lifetime {
        Lifetime::Unlimited => Duration::MAX,
        Lifetime::Ttl { earliest, .. } => earliest,
        Lifetime::Lease(grant) => history.grants[grant].held_until,
    }
}

/// Each delete event before the end of a value's lifetime needs a delete call that explains it.
fn check_deletes(history: &History) -> Result<(), String> {
    for (key, events) in history.changes() {
        let deletes = |write: &&Write| {
            write.key == key && write.effect == Effect::Delete && write.outcome != Outcome::Aborted
        };
        let mut calls = history.writes.iter().filter(deletes);
        for pair in events.windows(2) {
            let (Some(id), None) = (pair[0].value, pair[1].value) else { continue };
            let write = &history.writes[id];
            let received = pair[1].received;
            if received < earliest_end(history, write) && calls.next().is_none() {
                return Err(format!(
                    "vanished early, before {received:?}: {}",
                    describe(history, write)
                ));
            }
        }
    }
    Ok(())
}

/// No key is stored or read with a lease after its revocation was acknowledged.
fn check_revocations(history: &History) -> Result<(), String> {
    let stored = history.watches[0].events.iter().filter_map(|event| event.value);
    let stored = stored.map(|id| (id, history.writes[id].invoked));
    let read = history.reads.iter().filter_map(|read| Some((read.value?, read.invoked)));
    for (id, time) in stored.chain(read) {
        let write = &history.writes[id];
        if let Lifetime::Lease(grant) = write.lifetime
            && history.grants[grant].ended.is_some_and(|ended| ended <= time)
        {
            return Err(format!(
                "outlasted a revocation, at {time:?}: {}",
                describe(history, write)
            ));
        }
    }
    Ok(())
}

fn describe(history: &History, write: &Write) -> String {
    match write.lifetime {
        Lifetime::Lease(grant) => format!("{write:?} with {:?}", history.grants[grant]),
        _ => format!("{write:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::{Grant, second};
    use super::*;
    use crate::transactions::assert_rejected;

    const TTL: Lifetime = Lifetime::Ttl { earliest: Duration::from_secs(20), must_expire: true };

    /// A put at second 10. Lease 0 is held until second 20, and revoked by second 22.
    fn put(lifetime: Lifetime) -> History {
        let grant = Grant { held_until: second(20), ended: Some(second(22)), ..Grant::default() };
        let mut history = History { grants: vec![grant], ..History::default() };
        history.apply(Effect::Put, 10).lifetime = lifetime;
        history
    }

    #[test]
    fn rejects_an_early_delete_that_no_call_explains() {
        let vanishes = |lifetime, at| {
            let mut history = put(lifetime);
            history.emit(None, at);
            check(&history)
        };
        for lifetime in [TTL, Lifetime::Lease(0)] {
            assert_eq!(vanishes(lifetime, 20), Ok(()));
            assert_rejected(vanishes(lifetime, 19), "vanished early");
        }
        assert_rejected(vanishes(Lifetime::Unlimited, 1000), "vanished early");
        let mut history = put(TTL);
        history.apply(Effect::Delete, 12).outcome = Outcome::Unknown;
        assert_eq!(check(&history), Ok(()));
    }

    #[test]
    fn rejects_calls_that_find_an_early_end() {
        let mut history = put(TTL);
        history.writes[0].missed = Some(second(21));
        history.grants[0].refused = Some(second(21));
        assert_eq!(check(&history), Ok(()));
        history.grants[0].refused = Some(second(19));
        assert_rejected(check(&history), "refused while");
        history.writes[0].missed = Some(second(19));
        assert_rejected(check(&history), "vanished early");
    }

    #[test]
    fn rejects_an_expired_key_that_returns() {
        let mut history = put(TTL);
        history.read(Some(0), 1, 22);
        history.writes[0].missed = Some(second(23));
        assert_eq!(check(&history), Ok(()));
        history.writes[0].missed = Some(second(21));
        assert_rejected(check(&history), "returned");
    }

    #[test]
    fn rejects_a_key_that_does_not_expire() {
        let remains = |lifetime| expired(&put(lifetime), &State::from([("k".into(), 0)]));
        assert_eq!(remains(Lifetime::Unlimited), Ok(()));
        assert_eq!(remains(Lifetime::Ttl { earliest: second(20), must_expire: false }), Ok(()));
        assert_rejected(remains(TTL), "does not expire");
        assert_rejected(remains(Lifetime::Lease(0)), "does not expire");
    }

    #[test]
    fn rejects_a_key_after_a_revocation() {
        let read_at = |at| {
            let mut history = put(Lifetime::Lease(0));
            history.read(Some(0), 1, at);
            check(&history)
        };
        assert_eq!(read_at(21), Ok(()));
        assert_rejected(read_at(22), "outlasted");
        let mut history = put(Lifetime::Lease(0));
        history.apply(Effect::Put, 23).lifetime = Lifetime::Lease(0);
        assert_rejected(check(&history), "outlasted");
    }
}
