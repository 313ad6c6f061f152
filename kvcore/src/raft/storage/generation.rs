//! A sequence lock that lets direct engine reads detect a concurrent snapshot install.
//!
//! An install replaces the state in several steps, and a read between them sees neither the old
//! state nor the new. So a reader checks the generation before and after. If the state was complete
//! before and the generation is unchanged, it was complete throughout (Lameter's sequence locks,
//! with the engine's own locks between the two checks).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the states that a replica's part of the engine has held, and the times between two of them: even while
/// one is whole. Cheap to clone; clones share it.
#[derive(Clone, Default)]
pub(crate) struct Generation(Arc<AtomicU64>);

impl Generation {
    /// The number of the state, if it is whole.
    pub(crate) fn whole(&self) -> Option<u64> {
        let number = self.0.load(Ordering::SeqCst);
        number.is_multiple_of(2).then_some(number)
    }

    /// Begins to replace the state. It is not whole until that is [done](Generation::replaced), however often it
    /// is begun anew meanwhile.
    pub(crate) fn replace(&self) {
        if self.whole().is_some() {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Says that the state is whole again.
    pub(crate) fn replaced(&self) {
        if self.whole().is_none() {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_not_whole_until_it_is_replaced_and_is_another_one_then() {
        let generation = Generation::default();
        let first = generation.whole();
        assert!(first.is_some());
        generation.replace();
        assert_eq!(generation.whole(), None);
        generation.replace();
        assert_eq!(generation.whole(), None, "begun anew, not done");
        generation.replaced();
        assert!(generation.whole().is_some());
        assert_ne!(generation.whole(), first);
    }
}
