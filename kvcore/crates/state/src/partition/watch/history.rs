//! Bounds a subscription's changes in the journal, so that trimming other keys' changes keeps its cursors valid.

use kvcore_types::watch::Filter;
use kvcore_types::{Owner, Result};

use crate::partition::records;

/// The bounds of untracked changes.
const UNKNOWN: [u64; 2] = [0, u64::MAX];

/// Replicated with its subscription.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::partition) struct History {
    /// Matching changes after this position were journaled.
    pub(super) start: u64,
    /// The first and the last position of those; both are `start` if there is none.
    changes: [u64; 2],
}

impl History {
    pub(super) fn new(start: u64, tracked: bool) -> History {
        History { start, changes: if tracked { [start; 2] } else { UNKNOWN } }
    }

    pub(super) fn is_tracked(self) -> bool {
        self.changes != UNKNOWN
    }

    /// The lowest position from which a watch can resume if the journal is trimmed up to `floor`.
    pub(super) fn oldest(self, floor: u64) -> u64 {
        let [first, last] = self.changes;
        if floor < first { self.start } else { self.start.max(floor.min(last)) }
    }

    /// The history after a matching change.
    pub(super) fn changed(self, position: u64, floor: u64) -> History {
        match self.changes {
            [_, last] if last <= floor.max(self.start) => {
                History { start: last, changes: [position; 2] }
            }
            [first, _] => History { changes: [first, position], ..self },
        }
    }
}

/// Encodes a subscription's record. The bounds, if known, follow the owner.
pub(in crate::partition) fn encode(
    filter: &Filter,
    history: History,
    owner: Owner,
) -> Result<Vec<u8>> {
    match history.is_tracked() {
        true => records::encode(&(filter, history.start, owner, history.changes)),
        false => records::encode_owned(&(filter, history.start), owner),
    }
}

pub(in crate::partition) fn decode(bytes: &[u8]) -> Result<(Filter, History, Owner)> {
    let ((filter, start), rest) = postcard::take_from_bytes(bytes).map_err(records::corrupt)?;
    let (owner, rest) = match rest {
        [] => (Owner::NONE, rest),
        _ => postcard::take_from_bytes(rest).map_err(records::corrupt)?,
    };
    let changes = if rest.is_empty() { UNKNOWN } else { records::decode(rest)? };
    Ok((filter, History { start, changes }, owner))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cursor_misses_a_trimmed_change_and_one_after_the_last_change_resumes() {
        // Each bit is whether the change at that position matches. The journal keeps three changes.
        for (pattern, tracked) in
            (0..1 << 12).flat_map(|pattern| [(pattern, true), (pattern, false)])
        {
            let last_up_to = |end: u64| (2..=end).rfind(|at| pattern >> (at - 2) & 1 == 1);
            let mut history = History::new(1, tracked);
            let mut floor = 0;
            for position in 2..14 {
                if last_up_to(position) == Some(position) {
                    history = history.changed(position, floor);
                }
                floor = position.saturating_sub(3);
                let oldest = history.oldest(floor);
                assert!((last_up_to(floor).unwrap_or(1)..=floor.max(1)).contains(&oldest));
                assert!(!tracked || oldest <= last_up_to(position).unwrap_or(1));
            }
        }
    }

    #[test]
    fn a_first_change_after_a_long_pause_can_be_resumed_until_it_is_trimmed() {
        let history = History::new(1, true).changed(5, 0).changed(900, 800);
        assert_eq!([history.oldest(899), history.oldest(900)], [5, 900]);
    }

    #[test]
    fn records_of_all_feature_levels_read_back() {
        let filter = Filter { exact: false, key: "config/" }.copied();
        for owner in [Owner::NONE, Owner(7)] {
            let old = records::encode_owned(&(&filter, 3_u64), owner).unwrap();
            assert_eq!(encode(&filter, History::new(3, false), owner).unwrap(), old);
            for history in [History::new(3, false), History::new(3, true).changed(9, 0)] {
                let stored = encode(&filter, history, owner).unwrap();
                assert_eq!(decode(&stored).unwrap(), (filter.clone(), history, owner));
            }
        }
    }
}
