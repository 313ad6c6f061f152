//! A sequence lock that lets direct engine reads detect a concurrent snapshot install.
//!
//! An install replaces the state in several steps, and a read between them sees neither the old
//! state nor the new. So a reader checks the generation before and after. If the state was complete
//! before and the generation is unchanged, it was complete throughout (Lameter's sequence locks,
//! with the engine's own locks between the two checks).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The sequence number: odd while the state is being replaced. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Generation(Arc<AtomicU64>);

impl Generation {
    /// The sequence number, unless a write is in progress.
    pub(crate) fn stable(&self) -> Option<u64> {
        let number = self.0.load(Ordering::SeqCst);
        number.is_multiple_of(2).then_some(number)
    }

    /// Marks a write as in progress until [`end_write`](Generation::end_write). Idempotent.
    pub(crate) fn begin_write(&self) {
        if self.stable().is_some() {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    pub(crate) fn end_write(&self) {
        if self.stable().is_none() {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generation_is_unstable_during_a_write_and_differs_after_it() {
        let generation = Generation::default();
        let first = generation.stable();
        assert!(first.is_some());
        generation.begin_write();
        assert_eq!(generation.stable(), None);
        generation.begin_write();
        assert_eq!(generation.stable(), None, "still in progress");
        generation.end_write();
        assert!(generation.stable().is_some());
        assert_ne!(generation.stable(), first);
    }
}
