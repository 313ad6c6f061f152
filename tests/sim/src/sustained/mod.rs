//! A hung disk, a flapping node and the loss of a zone, checked while they last: service must resume within [`LIMIT`].
//! With [`slow_disks`] it may take longer.
//!
//! They get a cluster of their own, whose zones and replication factor are known to survive each of them. The
//! [`targeted`] faults use it afterwards.

mod slow_disks;
mod targeted;

use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Rescale};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::clients::connect;
use crate::machine::{self, Faults};
use crate::nodes::{PARTITIONS, Seat, address, partition};
use crate::scenario::{RECOVERY, wait};

const LIMIT: Duration = Duration::from_secs(10);
/// The timeout of a probe, which is shorter than an election, and the pause between two.
const PROBE: Duration = Duration::from_millis(500);
/// How long a flapping node is down, and then up.
const FLAP: Duration = Duration::from_secs(3);

struct Cluster {
    seats: Vec<Seat>,
    client: Client,
    /// The seats that the current fault affects.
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
        wait(RECOVERY, || cluster.settled())?;
        // Long enough for groups to become quiescent in some runs.
        thread::sleep(random.random_range(PROBE..2 * FLAP));
        let seat = random.random_range(0..zones.len());
        cluster.failed = vec![seat];
        fault(&mut cluster, seat)
            .map_err(|why| format!("zones {zones:?}, host {}: {why}", seat + 1))?;
    }
    cluster.interrupt_joint_consensus()?;
    cluster.advance_wall_clocks()?;
    cluster.retry_across_split()?;
    crate::wrong_clocks::check(seed, &cluster.seats)?;
    cluster.client.close();
    cluster.seats.iter_mut().for_each(Seat::wipe);
    Ok(())
}

fn key_in(wanted: usize, name: &str) -> Bytes {
    (0..).map(|n| Bytes::from(format!("{name} {n}"))).find(|key| partition(key) == wanted).unwrap()
}

impl Cluster {
    fn start(zones: &[u8]) -> Result<Cluster, String> {
        let mut seats = Vec::new();
        for (host, zone) in (1..).zip(zones) {
            let mut seat = Seat::new(host, None);
            seat.zone = Some(zone.to_string());
            seat.start(&[1]);
            wait(RECOVERY, || seat.node().map(drop).ok_or("a node does not start".into()))?;
            seats.push(seat);
        }
        let endpoints: Vec<_> = seats.iter().map(|seat| address(seat.host())).collect();
        Ok(Cluster {
            seats,
            client: connect(&endpoints.join(",")),
            failed: Vec::new(),
            heavy: false,
            slow_sync: Duration::ZERO,
        })
    }

    fn settled(&self) -> Result<(), String> {
        self.seats.iter().try_for_each(crate::scenario::at_rest)
    }

    fn hung_disk(&mut self, seat: usize) -> Result<(), String> {
        let host = self.seats[seat].host();
        let node = self.seats[seat].node().ok_or("the node is down")?.id().to_string();
        let status = self
            .client
            .scaling(CallOptions::default())
            .wait()
            .map_err(|error| error.to_string())?;
        let held = status.partitions.iter().find(|it| self.heavy && it.nodes.contains(&node));
        let begun = machine::elapsed();
        machine::set_faults(host, Faults { hung: true, ..Faults::default() });
        if let Some(held) = held {
            let (key, value) =
                (key_in(held.partition.into(), "large"), Bytes::from(vec![1; 1 << 20]));
            for _ in (0..70).take_while(|_| machine::elapsed() < begun + LIMIT / 2) {
                let options = CallOptions { timeout: Some(PROBE), ..CallOptions::default() };
                drop(self.client.put(key.clone(), value.clone(), options).wait());
            }
        }
        self.probe_for(LIMIT + FLAP, begun, "a disk hung")?;
        machine::heal_disk(host);
        Ok(())
    }

    fn flapping(&mut self, seat: usize) -> Result<(), String> {
        let begun = machine::elapsed();
        for _ in 0..3 {
            self.seats[seat].kill();
            self.probe_for(FLAP, begun, "a node began to flap")?;
            self.seats[seat].start(&[]);
            self.probe_for(FLAP, begun, "a node began to flap")?;
        }
        Ok(())
    }

    fn zone_loss(&mut self, seat: usize) -> Result<(), String> {
        // Probation delays the spread over zones after nodes have joined, and `health` warns until then.
        wait(RECOVERY, || {
            let report = self.client.health_report(CallOptions::default()).wait();
            let warnings = report.map_err(|error| error.to_string())?.warnings;
            warnings.into_iter().find(|it| it.starts_with("the loss of zone")).map_or(Ok(()), Err)
        })?;
        let same = |other: &usize| self.seats[*other].zone == self.seats[seat].zone;
        self.failed = (0..self.seats.len()).filter(same).collect();
        self.failed.iter().for_each(|seat| self.seats[*seat].cut_power(true));
        self.probe_for(LIMIT + FLAP, machine::elapsed(), "a zone was lost")?;
        self.failed.iter().for_each(|seat| self.seats[*seat].start(&[]));
        Ok(())
    }

    /// Probes for `span`. A probe may fail only if the next one can still end within the limit.
    fn probe_for(&self, span: Duration, begun: Duration, fault: &str) -> Result<(), String> {
        let end = machine::elapsed() + span;
        while machine::elapsed() < end {
            let started = machine::elapsed();
            if let Err(why) = self.probe()
                && started + 2 * PROBE > begun + LIMIT
            {
                return Err(format!("{:.1?} after {fault}: {why}", started - begun));
            }
            thread::sleep((started + PROBE).saturating_sub(machine::elapsed()));
        }
        Ok(())
    }

    /// Writes to every partition through the thin client and each unaffected node, and changes the metadata.
    fn probe(&self) -> Result<(), String> {
        let options = || CallOptions { timeout: Some(PROBE), ..CallOptions::default() };
        let working = (0..self.seats.len()).filter(|seat| !self.failed.contains(seat));
        let clients: Option<Vec<_>> =
            working.map(|seat| self.seats[seat].node()?.client().ok()).collect();
        let clients = clients.ok_or("another node has stopped")?;
        let mut unchanged = Rescale::default();
        unchanged.replication_factor = Some(3);
        let (change, mut writes) = (clients[0].rescale(unchanged, options()), Vec::new());
        for wanted in 0..PARTITIONS.into() {
            let key = key_in(wanted, "probe");
            for (nth, client) in [&self.client].into_iter().chain(&clients).enumerate() {
                // A put would take its deadline from this host's clock, and not from the node's.
                writes.push((wanted, nth, client.increment(key.clone(), 1, options())));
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
