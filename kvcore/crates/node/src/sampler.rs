//! Samples client operations for `distkv top`. It costs one atomic load per request while inactive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kvcore_rpc::Origin;
use kvcore_rpc::message::Execute;
use kvcore_rpc::operation::{Effect, each_effect};
use kvcore_types::{Environment, Error, Kind, Result};
use parking_lot::Mutex;

/// The operations that one sample keeps.
const RESERVOIR_SIZE: usize = 10_000;
/// The maximum number of concurrent samples.
const MAX_SAMPLES: usize = 4;
/// Longer keys are truncated in reports.
pub(super) const KEY_BYTES: usize = 256;

/// One operation on one key.
pub(super) struct Sampled {
    pub(super) origin: Origin,
    pub(super) key: Vec<u8>,
    pub(super) is_read: bool,
}

/// A uniform sample of the operations in a period (reservoir sampling).
#[derive(Default)]
pub(super) struct Sample {
    pub(super) seen: u64,
    pub(super) kept: Vec<Sampled>,
}

/// The samples in progress. Each belongs to the request that takes it.
#[derive(Default)]
pub(super) struct Sampler {
    active: AtomicBool,
    samples: Mutex<Vec<Weak<Mutex<Sample>>>>,
}

impl Sampler {
    /// Samples for a period.
    pub(super) async fn take(&self, period: Duration) -> Result<Sample> {
        let sample = Arc::<Mutex<Sample>>::default();
        {
            let mut samples = self.samples.lock();
            samples.retain(|sample| sample.strong_count() > 0);
            if samples.len() >= MAX_SAMPLES {
                let message = "too many samples are being taken; wait for one to end";
                return Err(Error::new(Kind::Overloaded, message).with("limit", MAX_SAMPLES));
            }
            samples.push(Arc::downgrade(&sample));
            self.active.store(true, Ordering::Relaxed);
        }
        tokio::time::sleep(period).await;
        Ok(std::mem::take(&mut *sample.lock()))
    }

    pub(super) fn is_active(&self) -> bool {
        self.active.load(Ordering::Relaxed)
    }

    pub(super) fn record(&self, origin: &Origin, execute: &Execute, env: &Environment) {
        if !self.is_active() {
            return;
        }
        let mut samples = self.samples.lock();
        samples.retain(|sample| {
            let Some(sample) = sample.upgrade() else { return false };
            let mut sample = sample.lock();
            each_effect(execute, &mut |key, effect| sample.offer(origin, key, effect, env));
            true
        });
        self.active.store(!samples.is_empty(), Ordering::Relaxed);
    }
}

impl Sample {
    fn offer(&mut self, origin: &Origin, key: &[u8], effect: Effect, env: &Environment) {
        self.seen += 1;
        let sampled = || Sampled {
            origin: origin.clone(),
            key: key.get(..KEY_BYTES).unwrap_or(key).to_vec(),
            is_read: effect == Effect::Read,
        };
        if self.kept.len() < RESERVOIR_SIZE {
            self.kept.push(sampled());
        } else if let Some(slot) = self.kept.get_mut((env.entropy.next_u64() % self.seen) as usize)
        {
            *slot = sampled();
        }
    }
}
