//! All disks are slow at once. The leaders must stay, and a failed one must be replaced.

use std::thread;
use std::time::Duration;

use kvcore::api::Error;

use super::{Cluster, LIMIT, PROBE};
use crate::clients::with_timeout;
use crate::machine::{self, Faults};
use crate::nodes::{PARTITIONS, key_in};
use crate::scenario::wait;

/// An election and a write take about six syncs in a row, and each may wait for another. This allows for two elections.
const SYNCS: u32 = 24;

impl Cluster {
    /// Makes every sync take about 0.8 to 2.6 s, depending on the seed, and kills the node in `slot` meanwhile.
    pub(super) fn slow_disks(&mut self, slot: usize) -> Result<(), String> {
        let sync = self.slow_sync;
        for slot in &self.slots {
            let faults = Faults { sync: sync..sync * 5 / 4, ..Faults::default() };
            machine::set_faults(slot.host(), faults);
        }
        let limit = LIMIT + SYNCS * sync;
        let failed =
            |when| move |error| format!("syncs of {sync:.1?} on all disks, {when}: {error}");
        // A transfer may have begun before any sync was slow.
        self.write_all(limit).map_err(failed("the first writes"))?;
        wait(limit, || self.read_all().map_err(failed("the first reads")))?;
        self.read_during_writes(4 * sync, limit).map_err(failed("with all nodes up"))?;
        self.slots[slot].kill();
        self.write_all(limit).map_err(failed("after a node was killed"))?;
        self.slots.iter().for_each(|slot| machine::heal_disk(slot.host()));
        self.slots[slot].start(&[]);
        Ok(())
    }

    fn write_all(&self, timeout: Duration) -> Result<(), Error> {
        self.start_writes(timeout).into_iter().try_for_each(|wait| wait())
    }

    /// Starts a write to each partition.
    fn start_writes(&self, timeout: Duration) -> Vec<impl FnOnce() -> Result<(), Error> + use<>> {
        let write = |nth| self.client.increment(key_in(nth, "slow"), 1, with_timeout(timeout));
        (0..PARTITIONS.into()).map(write).map(|write| move || write.wait().map(drop)).collect()
    }

    /// Reads each partition, with a timeout that is shorter than an election.
    fn read_all(&self) -> Result<(), Error> {
        let read = |nth| self.client.get(key_in(nth, "slow"), with_timeout(PROBE)).wait();
        (0..PARTITIONS.into()).try_for_each(|nth| read(nth).map(drop))
    }

    fn read_during_writes(&self, span: Duration, timeout: Duration) -> Result<(), Error> {
        let end = machine::elapsed() + span;
        let mut writes = Vec::new();
        while machine::elapsed() < end {
            writes.extend(self.start_writes(timeout));
            self.read_all()?;
            thread::sleep(PROBE);
        }
        writes.into_iter().try_for_each(|wait| wait())
    }
}
