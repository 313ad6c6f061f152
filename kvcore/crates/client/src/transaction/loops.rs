//! Ends a function that loops on inconsistent reads.
//!
//! Repeated reads and all writes use only the buffer, so no request would ever fail for such a function.

use kvcore_types::{Error, Kind, Result};

use super::rerun::Source;
use super::{Transaction, ended};

/// The number of calls that suggests a loop. Other functions pay for no validation, and learn of a conflict at the commit.
const MANY_CALLS: usize = 1000;

/// The calls of one attempt.
#[derive(Default)]
pub(super) struct Calls {
    reads: usize,
    /// The value of `reads` at the last validation. The intervals double.
    validated_at: usize,
    /// Writes after the deadline.
    late_writes: usize,
    /// The failed validation. The function has seen an error since, so the attempt must not commit.
    pub(super) conflict: Option<Error>,
}

pub(super) fn outdated() -> Error {
    Error::new(
        Kind::Conflict,
        "the transaction's reads are out of date; let this error leave the function, which then runs again",
    )
}

impl Transaction {
    /// Fails after the deadline, and if a function that keeps reading the same keys has a conflict.
    pub(super) async fn before_read(&self) -> Result<()> {
        let buffer = {
            let mut state = self.state.lock();
            let state = state.as_mut().ok_or_else(ended)?;
            self.remaining()?;
            let calls = &mut state.calls;
            if calls.conflict.is_some() {
                return Err(outdated());
            }
            calls.reads += 1;
            if calls.reads < MANY_CALLS + 2 * (state.buffer.reads.len() + calls.validated_at) {
                return Ok(());
            }
            calls.validated_at = calls.reads;
            state.buffer.clone()
        };
        // On a snapshot, a loop that waits for another's write would never end.
        let present = Transaction { source: Source::Present, ..self.clone() };
        match Box::pin(present.validate(&buffer, &buffer.part())).await {
            Err(conflict) if conflict.failed_check().is_some() => {
                self.state.lock().as_mut().ok_or_else(ended)?.calls.conflict = Some(conflict);
                Err(outdated())
            }
            // The reads are validated again when the attempt ends, which reports other errors.
            _ => Ok(()),
        }
    }

    /// Fails if the function keeps writing after the deadline.
    pub(super) fn before_write(&self, calls: &mut Calls) -> Result<()> {
        let Err(timed_out) = self.remaining() else { return Ok(()) };
        calls.late_writes += 1;
        if calls.late_writes < MANY_CALLS { Ok(()) } else { Err(timed_out) }
    }
}
