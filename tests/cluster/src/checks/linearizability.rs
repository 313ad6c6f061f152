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

/// The maximum number of keys per partition.
pub const KEYS: usize = 3;

/// A key's value. Each is written once, and 0 means absent.
pub type Number = u64;

/// A call and its result. Keys are indexes within the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// A read and its result.
    Get(usize, Number),
    /// A write of a value.
    Put(usize, Number),
    /// A delete, and whether the key existed, if known.
    Delete(usize, Option<bool>),
    /// A compare-and-swap.
    Swap {
        /// The key.
        key: usize,
        /// The expected value.
        from: Number,
        /// The new value.
        to: Number,
        /// Whether it succeeded, if known.
        done: Option<bool>,
    },
    /// An atomic read of all keys.
    Page([Number; KEYS]),
}

/// A call with its timing.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// The call.
    pub call: Call,
    /// The invocation time.
    pub invoked: Duration,
    /// The response time, or `None` if the call may take effect at any time, or never.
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

/// Checks that the history of an initially empty partition is linearizable.
///
/// # Errors
/// The first violating operation and those preceding it.
pub fn check(operations: &[Operation]) -> Result<(), String> {
    if is_linearizable(operations) {
        return Ok(());
    }
    // Linearizability is prefix-closed, so binary search finds the first violation.
    let mut ends: Vec<Duration> = operations.iter().filter_map(|op| op.returned).collect();
    ends.sort_unstable();
    let wrong = ends.partition_point(|end| is_linearizable(&until(operations, *end)));
    let last = operations.iter().find(|op| op.returned == ends.get(wrong).copied());
    let mut before = until(operations, ends.get(wrong).copied().unwrap_or_default());
    before.sort_unstable_by_key(|op| op.returned.unwrap_or(Duration::MAX));
    let pending = before.iter().filter(|op| op.returned.is_none()).count();
    let shown = before.len().saturating_sub(pending + 24);
    let lines: Vec<_> = before.iter().skip(shown).map(|op| format!("{op:?}")).collect();
    Err(format!("not linearizable with {last:?}, after\n{}", lines.join("\n")))
}

/// The history as known at time `end`.
fn until(operations: &[Operation], end: Duration) -> Vec<Operation> {
    let started = operations.iter().filter(|op| op.invoked <= end);
    let known = started.filter_map(|op| {
        if op.returned.is_some_and(|returned| returned <= end) {
            return Some(*op);
        }
        let call = match op.call {
            Call::Get(..) | Call::Page(_) => return None,
            Call::Delete(key, _) => Call::Delete(key, None),
            Call::Swap { key, from, to, .. } => Call::Swap { key, from, to, done: None },
            put @ Call::Put(..) => put,
        };
        Some(Operation { call, returned: None, ..*op })
    });
    known.collect()
}

fn is_linearizable(operations: &[Operation]) -> bool {
    // Each pending write doubles the search space, so first try without those never read: they can be ordered last.
    // That fails if one was observed indirectly, such as by a delete that found the key.
    let seen: HashSet<Number> = operations.iter().flat_map(|op| found(&op.call)).collect();
    let matters = |op: &&Operation| match op.call {
        _ if op.returned.is_some() => true,
        Call::Put(_, to) | Call::Swap { to, .. } => seen.contains(&to),
        _ => false,
    };
    let fewer: Vec<Operation> = operations.iter().filter(matters).copied().collect();
    can_be_ordered(&fewer) || fewer.len() < operations.len() && can_be_ordered(operations)
}

/// The values that a call observed.
fn found(call: &Call) -> Vec<Number> {
    match *call {
        Call::Get(_, found) => vec![found],
        Call::Page(found) => found.to_vec(),
        Call::Swap { from, done: Some(true) | None, .. } => vec![from],
        _ => Vec::new(),
    }
}

fn can_be_ordered(operations: &[Operation]) -> bool {
    // Operations that touch at one timestamp count as concurrent.
    let mut events: Vec<(Duration, bool, usize)> = Vec::with_capacity(2 * operations.len());
    for (number, op) in operations.iter().enumerate() {
        events.push((op.invoked, false, number));
        events.push((op.returned.unwrap_or(Duration::MAX), true, number));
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
    fn linearizable_histories_are_accepted() {
        let get = |number| Call::Get(0, number);
        let put = |number| Call::Put(0, number);
        let right: [&[Operation]; 7] = [
            &[at(get(0), 1, 2), at(put(1), 3, 4), at(get(1), 5, 6)],
            // A read may see either side of a write that it overlaps.
            &[at(put(1), 1, 9), at(get(0), 2, 3), at(get(1), 4, 5)],
            &[at(put(1), 1, 9), at(put(2), 1, 9), at(get(2), 2, 3), at(get(1), 4, 5)],
            // A write with an unknown outcome may take effect late, or never.
            &[at(put(1), 1, 0), at(put(2), 2, 3), at(get(2), 4, 5), at(get(1), 6, 7)],
            // Even if it is never read.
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
    fn violations_are_detected() {
        let get = |number| Call::Get(0, number);
        let put = |number| Call::Put(0, number);
        let wrong: [&[Operation]; 10] = [
            // A stale read, a lost write, a value from nowhere, a value from the future.
            &[at(put(1), 1, 2), at(put(2), 3, 4), at(get(1), 5, 6)],
            &[at(put(1), 1, 2), at(get(0), 3, 4)],
            &[at(get(7), 1, 2)],
            &[at(get(1), 1, 2), at(put(1), 3, 4)],
            // An overwritten value reappears.
            &[at(put(1), 1, 9), at(get(1), 2, 3), at(get(0), 4, 5)],
            // Two swaps from the same value succeed.
            &[at(put(1), 1, 2), at(swap(1, 2, Some(true)), 3, 6), at(swap(1, 3, Some(true)), 4, 7)],
            // A spurious conflict.
            &[at(put(1), 1, 2), at(swap(1, 2, Some(false)), 3, 4)],
            // A deleted value is read.
            &[at(put(1), 1, 2), at(Call::Delete(0, Some(true)), 3, 4), at(get(1), 5, 6)],
            &[at(put(1), 1, 2), at(Call::Delete(0, Some(false)), 3, 4)],
            // A page with the later of two writes, and without the earlier one.
            &[at(put(1), 1, 2), at(Call::Put(1, 2), 3, 4), at(Call::Page([0, 2, 0]), 1, 9)],
        ];
        for history in wrong {
            let message = check(history).unwrap_err();
            assert!(message.contains("not linearizable with Some"), "{message}");
        }
    }
}
