//! The system clocks and random number source that are injected into the core outside simulation.

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kvcore_runtime::os;
use kvcore_types::{Clock, Entropy, Environment};
use rand::rngs::{StdRng, SysRng};
use rand::{Rng, SeedableRng};

use super::fork;

/// The machine's clocks and the operating system's randomness.
#[derive(Debug)]
struct System;

/// The production environment.
pub(in crate::api) fn environment() -> Environment {
    Environment { clock: Arc::new(System), entropy: Arc::new(System) }
}

impl Clock for System {
    fn monotonic(&self) -> Duration {
        // Boot time includes suspend, so a lease expires while the machine sleeps.
        os::boot_time()
    }

    fn wall_ms(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    fn boot(&self) -> Option<u64> {
        os::boot_id()
    }
}

thread_local! {
    /// Unlike `rand`'s own generator, it is seeded again after a fork and has no destructor, so exit handlers can use it.
    static RANDOM: RefCell<ManuallyDrop<Option<(u64, StdRng)>>> = const { RefCell::new(ManuallyDrop::new(None)) };
}

impl Entropy for System {
    fn next_u64(&self) -> u64 {
        RANDOM.with_borrow_mut(|random| {
            let generation = fork::generation();
            if random.as_ref().is_none_or(|(seeded_in, _)| *seeded_in != generation) {
                **random =
                    StdRng::try_from_rng(&mut SysRng).ok().map(|seeded| (generation, seeded));
            }
            random.as_mut().map_or_else(rand::random, |(_, random)| random.next_u64())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_are_plausible_and_random_numbers_differ() {
        let env = environment();
        let before = env.clock.monotonic();
        assert!(env.clock.monotonic() >= before);
        assert!(env.clock.wall_ms() > 1_700_000_000_000);
        assert_ne!(env.next_u128(), env.next_u128());
    }
}
