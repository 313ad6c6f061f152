//! The partition's part in a stop. Its log has the stop's number, so every later leader and both halves of a split know it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kvcore_storage::engine::{Batch, Family, View, keys};
use kvcore_types::coordination::Coordination;
use kvcore_types::{Outcome, Result};

use crate::partition::apply::Partition;
use crate::partition::records;
use crate::partition::replica::Replica;

/// What the replicas of a node tell it, before any reply or read can show the entry in question. Clones share it.
///
/// A stop is cancelled in the archive before any partition logs that, so the highest number holds for all replicas.
#[derive(Clone, Default)]
pub struct StopSignal(Arc<Counters>);

#[derive(Default)]
struct Counters {
    number: AtomicU64,
    changes: AtomicU64,
}

impl StopSignal {
    /// The highest number of a stop or a cancellation.
    pub fn number(&self) -> u64 {
        self.0.number.load(Ordering::SeqCst)
    }

    /// Raises that number.
    pub fn raise(&self, number: u64) {
        self.0.number.fetch_max(number, Ordering::SeqCst);
    }

    /// Counts the committed changes of what the archive holds. A record that is begun after this call has them all.
    pub fn changes(&self) -> u64 {
        self.0.changes.load(Ordering::SeqCst)
    }

    /// Adds to that count.
    pub fn count_change(&self) {
        self.0.changes.fetch_add(1, Ordering::SeqCst);
    }
}

impl Partition {
    pub(in crate::partition) fn load_stop(&mut self, view: &dyn View) -> Result<()> {
        self.stop = records::decode_or_default(view.get(Family::Meta, &keys::stop(self.group))?)?;
        // The archive may lack the last changes of this state.
        self.signal.count_change();
        self.signal.raise(self.stop);
        Ok(())
    }

    pub(in crate::partition) fn raise_stop(
        &mut self,
        number: u64,
        batch: &mut Batch,
    ) -> Result<Outcome> {
        let is_new = number > self.stop;
        if is_new {
            self.stop = number;
            self.signal.raise(number);
            batch.put(Family::Meta, keys::stop(self.group), records::encode(&number)?);
        }
        Ok(Outcome::Found(is_new))
    }
}

impl Replica {
    /// Logs the number of a stop or of its cancellation, as the leader.
    ///
    /// # Errors
    /// `Unavailable` if the partition is sealed; as [`write`](Replica::write).
    pub async fn log_stop(&self, number: u64) -> Result<()> {
        self.submit(Coordination::Stop(number)).await?.into_result().map(drop)
    }
}
