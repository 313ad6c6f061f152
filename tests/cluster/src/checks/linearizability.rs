//! Checks the history of a partition for linearizability.
//!
//! A partition is one object: a register for each of its keys, which can be read together. The history is
//! checked with the algorithm of Wing, Gong and Lowe (J. Wing and C. Gong, *Testing and Verifying Concurrent
//! Objects*, 1993; G. Lowe, *Testing for Linearizability*, 2017), as implemented in `todc-utils`.

use std::collections::HashSet;
use std::time::Duration;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

/// Keys of one partition at most.
pub const KEYS: usize = 3;

/// What a key holds: each value is written once, and 0 stands for nothing.
pub type Number = u64;

/// What was called, and what came of it. A key is told by its place among those of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// A read, and what it found.
    Get(usize, Number),
    /// A write of a value.
    Put(usize, Number),
    /// A delete, and whether it is known that there was something, or nothing.
    Delete(usize, Option<bool>),
    /// A write for a key that held something in particular.
    Swap {
        /// Where.
        key: usize,
        /// What must have been there.
        from: Number,
        /// What was to be there.
        to: Number,
        /// Whether it is known that it was, or was not, done.
        done: Option<bool>,
    },
    /// What all keys held.
    Page([Number; KEYS]),
}

/// A call, and when it was made.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// What was called.
    pub call: Call,
    /// When.
    pub invoked: Duration,
    /// When the answer came; none if it may come true at any time, or never.
    pub returned: Option<Duration>,
}

/// The keys of a partition.
struct Registers;

impl Specification for Registers {
    type State = [Number; KEYS];
    type Operation = Call;

    fn init() -> Self::State {
        [0; KEYS]
    }

    fn apply(call: &Call, state: &Self::State) -> (bool, Self::State) {
        let with = |key: usize, number| {
            let mut state = *state;
            state[key] = number;
            state
        };
        match *call {
            Call::Get(key, found) => (state[key] == found, *state),
            Call::Put(key, number) => (true, with(key, number)),
            Call::Delete(key, found) => {
                (found.is_none_or(|found| found == (state[key] != 0)), with(key, 0))
            }
            Call::Swap { key, from, to, done } => {
                let fits = state[key] == from;
                let state = if fits { with(key, to) } else { *state };
                (done.is_none_or(|done| done == fits), state)
            }
            Call::Page(found) => (found == *state, *state),
        }
    }
}

/// Whether one partition, empty at first, can have done all of this.
///
/// # Errors
/// What it can have done up to which operation, and that one.
pub fn check(operations: &[Operation]) -> Result<(), String> {
    if is_linearizable(operations) {
        return Ok(());
    }
    // What holds for a history holds for what had come of it at any time.
    let mut ends: Vec<Duration> = operations.iter().filter_map(|one| one.returned).collect();
    ends.sort_unstable();
    let wrong = ends.partition_point(|end| is_linearizable(&until(operations, *end)));
    let last = operations.iter().find(|one| one.returned == ends.get(wrong).copied());
    let mut before = until(operations, ends.get(wrong).copied().unwrap_or_default());
    before.sort_unstable_by_key(|one| one.returned.unwrap_or(Duration::MAX));
    let open = before.iter().filter(|one| one.returned.is_none()).count();
    let shown = before.len().saturating_sub(open + 24);
    let lines: Vec<_> = before.iter().skip(shown).map(|one| format!("{one:?}")).collect();
    Err(format!("not linearizable with {last:?}, after\n{}", lines.join("\n")))
}

/// What was known of it at that time.
fn until(operations: &[Operation], end: Duration) -> Vec<Operation> {
    let begun = operations.iter().filter(|one| one.invoked <= end);
    let known = begun.filter_map(|one| {
        if one.returned.is_some_and(|returned| returned <= end) {
            return Some(*one);
        }
        let call = match one.call {
            Call::Get(..) | Call::Page(_) => return None,
            Call::Delete(key, _) => Call::Delete(key, None),
            Call::Swap { key, from, to, .. } => Call::Swap { key, from, to, done: None },
            put @ Call::Put(..) => put,
        };
        Some(Operation { call, returned: None, ..*one })
    });
    known.collect()
}

fn is_linearizable(operations: &[Operation]) -> bool {
    // Each write without an answer doubles what there is to try. One that nobody has seen may come last, so that it need
    // not be tried; unless others have noticed it all the same, such as a delete that found something.
    let seen: HashSet<Number> = operations.iter().flat_map(|one| found(&one.call)).collect();
    let matters = |one: &&Operation| match one.call {
        _ if one.returned.is_some() => true,
        Call::Put(_, to) | Call::Swap { to, .. } => seen.contains(&to),
        _ => false,
    };
    let fewer: Vec<Operation> = operations.iter().filter(matters).copied().collect();
    can_be_ordered(&fewer) || fewer.len() < operations.len() && can_be_ordered(operations)
}

/// The values that a call has come upon.
fn found(call: &Call) -> Vec<Number> {
    match *call {
        Call::Get(_, found) => vec![found],
        Call::Page(found) => found.to_vec(),
        Call::Swap { from, done: Some(true) | None, .. } => vec![from],
        _ => Vec::new(),
    }
}

fn can_be_ordered(operations: &[Operation]) -> bool {
    // What begins at the moment at which something else ends may have come before it.
    let mut events: Vec<(Duration, bool, usize)> = Vec::with_capacity(2 * operations.len());
    for (number, one) in operations.iter().enumerate() {
        events.push((one.invoked, false, number));
        events.push((one.returned.unwrap_or(Duration::MAX), true, number));
    }
    events.sort_unstable();
    let action = |(_, ends, number): (Duration, bool, usize)| {
        let call = operations[number].call;
        (number, if ends { Action::Response(call) } else { Action::Call(call) })
    };
    let actions: Vec<_> = events.into_iter().map(action).collect();
    actions.is_empty() || WGLChecker::<Registers>::is_linearizable(History::from_actions(actions))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(call: Call, invoked: u64, returned: u64) -> Operation {
        let returned = (returned > 0).then(|| Duration::from_millis(returned));
        Operation { call, invoked: Duration::from_millis(invoked), returned }
    }

    fn swap(from: Number, to: Number, done: Option<bool>) -> Call {
        Call::Swap { key: 0, from, to, done }
    }

    #[test]
    fn right_is_right() {
        let (get, put) = (|number| Call::Get(0, number), |number| Call::Put(0, number));
        let right: [&[Operation]; 7] = [
            &[at(get(0), 1, 2), at(put(1), 3, 4), at(get(1), 5, 6)],
            // A read may see either side of a write that it overlaps.
            &[at(put(1), 1, 9), at(get(0), 2, 3), at(get(1), 4, 5)],
            &[at(put(1), 1, 9), at(put(2), 1, 9), at(get(2), 2, 3), at(get(1), 4, 5)],
            // An unknown outcome may come true late, or never.
            &[at(put(1), 1, 0), at(put(2), 2, 3), at(get(2), 4, 5), at(get(1), 6, 7)],
            // Even if nobody has read it.
            &[at(put(1), 1, 0), at(Call::Delete(0, Some(true)), 2, 3), at(get(0), 4, 5)],
            &[at(put(1), 1, 2), at(swap(1, 2, None), 3, 0), at(get(1), 4, 5)],
            &[
                at(put(1), 1, 2),
                at(swap(1, 2, Some(true)), 3, 6),
                at(swap(1, 3, Some(false)), 4, 7),
                at(Call::Delete(0, Some(true)), 8, 9),
                at(Call::Page([0, 0, 0]), 10, 11),
                at(Call::Delete(0, Some(false)), 12, 13),
            ],
        ];
        for history in right {
            check(history).unwrap();
        }
    }

    #[test]
    fn wrong_is_found_out() {
        let (get, put) = (|number| Call::Get(0, number), |number| Call::Put(0, number));
        let wrong: [&[Operation]; 10] = [
            // A stale read, a lost write, a value from nowhere, a value from the future.
            &[at(put(1), 1, 2), at(put(2), 3, 4), at(get(1), 5, 6)],
            &[at(put(1), 1, 2), at(get(0), 3, 4)],
            &[at(get(7), 1, 2)],
            &[at(get(1), 1, 2), at(put(1), 3, 4)],
            // Back to what had been overwritten.
            &[at(put(1), 1, 9), at(get(1), 2, 3), at(get(0), 4, 5)],
            // Both took the same value away.
            &[at(put(1), 1, 2), at(swap(1, 2, Some(true)), 3, 6), at(swap(1, 3, Some(true)), 4, 7)],
            // A conflict with nothing.
            &[at(put(1), 1, 2), at(swap(1, 2, Some(false)), 3, 4)],
            // What was deleted is there.
            &[at(put(1), 1, 2), at(Call::Delete(0, Some(true)), 3, 4), at(get(1), 5, 6)],
            &[at(put(1), 1, 2), at(Call::Delete(0, Some(false)), 3, 4)],
            // A page with the later of two writes, and without the earlier one.
            &[at(put(1), 1, 2), at(Call::Put(1, 2), 3, 4), at(Call::Page([0, 2, 0]), 1, 9)],
        ];
        for history in wrong {
            let told = check(history).unwrap_err();
            assert!(told.contains("not linearizable with Some"), "{told}");
        }
    }
}
