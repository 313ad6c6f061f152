//! Keeps an attempt from committing before one of its calls has ended, since that call's write would be missing.

use kvcore_types::Error;

use super::Transaction;

/// The error of a commit with this many unfinished calls.
pub(super) fn refusal(calls: usize) -> Option<Error> {
    let message = "the transaction has a call that was not awaited or was cancelled, so nothing was committed; await every call";
    (calls > 0).then(|| Error::invalid_argument(message))
}

impl Transaction {
    /// Makes the commit fail until [`end_call`](Transaction::end_call) has been called as often.
    pub fn begin_call(&self) {
        if let Some(state) = self.state.lock().as_mut() {
            state.unfinished_calls += 1;
        }
    }

    /// Undoes one [`begin_call`](Transaction::begin_call).
    pub fn end_call(&self) {
        if let Some(state) = self.state.lock().as_mut() {
            state.unfinished_calls = state.unfinished_calls.saturating_sub(1);
        }
    }
}
