//! A hung disk, a flapping node and the loss of a zone, checked while they last: service must resume within [`LIMIT`].
//! With [`slow_disks`] it may take longer.
//!
//! They get a cluster of their own, whose zones and replication factor are known to survive each of them. The
//! [`targeted`] faults use it afterwards.

mod isolated_leader;
mod slow_disks;
mod targeted;

use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Rescale};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::clients::{connect, with_timeout};
use crate::machine::{self, Faults};
use crate::nodes::{NodeSlot, PARTITIONS, address, key_in};
use crate::scenario::{RECOVERY_TIMEOUT, wait, wait_healthy, wait_until};

const LIMIT: Duration = Duration::from_secs(10);
/// The timeout of a probe, which is shorter than an election, and the pause between two.
const PROBE: Duration = Duration::from_millis(500);
/// How long a flapping node is down, and then up.
const FLAP: Duration = Duration::from_secs(3);

struct Cluster {
    slots: Vec<NodeSlot>,
    client: Client,
    /// The slots that the current fault affects.
    failed: Vec<usize>,
    /// Whether a hung disk gets more writes than its WAL queue holds. Until then a leader commits through its followers.
    heavy: bool,
    /// The shortest sync when all disks are slow.
    slow_sync: Duration,
}

/// Runs the four faults in random order on three to six nodes in three zones, and leaves the hosts empty.
pub fn check(seed: u64) -> Result<(), String> {
    let mut random = SmallRng::seed_from_u64(seed.rotate_left(32));
    let mut zones = vec![0, 1, 2];
    zones.extend((0..random.random_range(0..=3)).map(|_| random.random_range(0..3)));
    zones.shuffle(&mut random);
    let mut cluster = Cluster::start(&zones)?;
    cluster.heavy = seed % 8 == 2;
    cluster.slow_sync = Duration::from_millis(random.random_range(800..2600));
    let mut faults =
        [Cluster::hung_disk, Cluster::flapping, Cluster::zone_loss, Cluster::slow_disks];
    faults.shuffle(&mut random);
    for fault in faults {
        wait_healthy(&cluster.slots)?;
        // Long enough for groups to become quiescent in some runs.
        thread::sleep(random.random_range(PROBE..2 * FLAP));
        let slot = random.random_range(0..zones.len());
        cluster.failed = vec![slot];
        fault(&mut cluster, slot)
            .map_err(|reason| format!("zones {zones:?}, host {}: {reason}", slot + 1))?;
    }
    cluster.interrupt_joint_consensus()?;
    cluster.advance_wall_clocks()?;
    cluster.retry_across_split()?;
    crate::wrong_clocks::check(seed, &cluster.slots)?;
    cluster.read_at_isolated_leader()?;
    cluster.client.close();
    cluster.slots.iter_mut().for_each(NodeSlot::wipe);
    Ok(())
}

impl Cluster {
    fn start(zones: &[u8]) -> Result<Cluster, String> {
        let mut slots = Vec::new();
        for (host, zone) in (1..).zip(zones) {
            let mut slot = NodeSlot::new(host, None);
            slot.zone = Some(zone.to_string());
            slot.start(&[1]);
            wait_until(RECOVERY_TIMEOUT, "a node does not start", || slot.node().is_some())?;
            slots.push(slot);
        }
        let endpoints: Vec<_> = slots.iter().map(|slot| address(slot.host())).collect();
        Ok(Cluster {
            slots,
            client: connect(&endpoints.join(",")),
            failed: Vec::new(),
            heavy: false,
            slow_sync: Duration::ZERO,
        })
    }

    fn hung_disk(&mut self, slot: usize) -> Result<(), String> {
        let host = self.slots[slot].host();
        let node = self.slots[slot].node().ok_or("the node is down")?.id().to_string();
        let status = self
            .client
            .scaling(CallOptions::default())
            .wait()
            .map_err(|error| error.to_string())?;
        let held =
            status.partitions.iter().find(|placed| self.heavy && placed.nodes.contains(&node));
        let fault_start = machine::elapsed();
        machine::set_faults(host, Faults { hung: true, ..Faults::default() });
        if let Some(held) = held {
            let key = key_in(held.partition.into(), "large");
            let value = Bytes::from(vec![1; 1 << 20]);
            for _ in (0..70).take_while(|_| machine::elapsed() < fault_start + LIMIT / 2) {
                drop(self.client.put(key.clone(), value.clone(), with_timeout(PROBE)).wait());
            }
        }
        self.probe_for(LIMIT + FLAP, fault_start, "a disk hung")?;
        machine::heal_disk(host);
        Ok(())
    }

    fn flapping(&mut self, slot: usize) -> Result<(), String> {
        let fault_start = machine::elapsed();
        for _ in 0..3 {
            self.slots[slot].kill();
            self.probe_for(FLAP, fault_start, "a node began to flap")?;
            self.slots[slot].start(&[]);
            self.probe_for(FLAP, fault_start, "a node began to flap")?;
        }
        Ok(())
    }

    fn zone_loss(&mut self, slot: usize) -> Result<(), String> {
        // New nodes stay a minority of each group at first. That delays the spread over zones, and `health` says so.
        wait(RECOVERY_TIMEOUT, || {
            let report = self.client.health_report(CallOptions::default()).wait();
            let report = report.map_err(|error| error.to_string())?;
            let mut findings = report.problems.into_iter().chain(report.warnings);
            findings.find(|finding| finding.starts_with("the loss of zone")).map_or(Ok(()), Err)
        })?;
        let same = |other: &usize| self.slots[*other].zone == self.slots[slot].zone;
        self.failed = (0..self.slots.len()).filter(same).collect();
        self.failed.iter().for_each(|slot| self.slots[*slot].cut_power(true));
        self.probe_for(LIMIT + FLAP, machine::elapsed(), "a zone was lost")?;
        self.failed.iter().for_each(|slot| self.slots[*slot].start(&[]));
        Ok(())
    }

    /// Probes for `span`. A probe may fail only if the next one can still end within the limit.
    fn probe_for(&self, span: Duration, fault_start: Duration, fault: &str) -> Result<(), String> {
        let end = machine::elapsed() + span;
        while machine::elapsed() < end {
            let started = machine::elapsed();
            if let Err(reason) = self.probe()
                && started + 2 * PROBE > fault_start + LIMIT
            {
                return Err(format!("{:.1?} after {fault}: {reason}", started - fault_start));
            }
            thread::sleep((started + PROBE).saturating_sub(machine::elapsed()));
        }
        Ok(())
    }

    /// Writes to every partition through the thin client and each unaffected node, and changes the metadata.
    fn probe(&self) -> Result<(), String> {
        let options = || with_timeout(PROBE);
        let working = (0..self.slots.len()).filter(|slot| !self.failed.contains(slot));
        let clients: Option<Vec<_>> =
            working.map(|slot| self.slots[slot].node()?.client().ok()).collect();
        let clients = clients.ok_or("another node has stopped")?;
        let mut unchanged = Rescale::default();
        unchanged.replication_factor = Some(3);
        let change = clients[0].rescale(unchanged, options());
        let mut writes = Vec::new();
        for target in 0..PARTITIONS.into() {
            let key = key_in(target, "probe");
            for (nth, client) in [&self.client].into_iter().chain(&clients).enumerate() {
                // A put would take its deadline from this host's clock, and not from the node's.
                writes.push((target, nth, client.increment(key.clone(), 1, options())));
            }
        }
        for (partition, nth, write) in writes {
            write.wait().map_err(|error| {
                format!("client {nth} cannot write to partition {partition}: {error}")
            })?;
        }
        change.wait().map(drop).map_err(|error| format!("the metadata cannot change: {error}"))
    }
}
