//! A service's instances under a deployment tool that uses only a probe, SIGTERM and SIGKILL, and deletes each old disk.
//!
//! Odd seeds use ephemeral nodes. Even seeds use ordinary ones, where each old instance exits before the next new one starts.
//! Every third seed has `partitions="auto"`, and splits during its third and fourth event.

use std::thread;
use std::time::Duration;

use kvcore::api::{CallOptions, Client, PartitionId, Retune};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::caches::Caches;
use crate::clients::{Callers, connect};
use crate::machine::{self, HostId, Link};
use crate::nodes::{NodeSlot, address};
use crate::scaling::{Batches, Scaling};
use crate::scenario::{RECOVERY_TIMEOUT, SeedReport, final_reads, node_healthy, wait, wait_until};
use crate::{Options, checks};

/// Few enough for addresses to be used again.
const HOSTS: usize = 12;
/// Ephemeral nodes get one more: drains with a pause or a cut.
const EVENTS: usize = 4;
/// Between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(30);

type Outcome = Result<(), String>;
type Event = (&'static str, fn(&mut Service) -> Outcome);

const FOR_ALL: [Event; 5] = [
    ("rolling deploy", Service::rolling),
    ("killed instance", Service::kill_one),
    ("short-lived instances", Service::short_lived),
    ("crash loop of a replacement", Service::crash_loop),
    ("restart in place", Service::restart),
];
const FOR_EPHEMERAL: [Event; 8] = [
    ("blue-green", Service::blue_green),
    ("scale out and in", Service::scale),
    ("kill during a drain", Service::kill_during_drain),
    ("full stop", Service::full_stop),
    ("pause or cut during drains", Service::interrupted_drains),
    ("kill after a drain among silent members", Service::kill_after_silence),
    ("deletion of all instances", Service::delete_all),
    ("drain just after a kill", Service::drain_after_kill),
];

/// The names of all events.
pub fn names() -> Vec<String> {
    FOR_ALL.iter().chain(&FOR_EPHEMERAL).map(|event| event.0.into()).collect()
}

struct Service {
    /// Oldest first.
    running: Vec<NodeSlot>,
    /// With the time of SIGTERM.
    stopping: Vec<(NodeSlot, Duration)>,
    ephemeral: bool,
    zoned: bool,
    auto: bool,
    random: SmallRng,
}

/// Runs the scenario of one seed.
pub fn run(seed: u64, options: &Options, report: &mut SeedReport) -> Outcome {
    let ephemeral = seed % 2 == 1;
    let random = SmallRng::seed_from_u64(seed);
    let zoned = seed.is_multiple_of(5);
    let auto = seed.is_multiple_of(3);
    let mut service =
        Service { running: Vec::new(), stopping: Vec::new(), ephemeral, zoned, auto, random };
    let mut caches = options.local_reads.then(|| Caches::new(seed, false));
    service.add(3);
    service.ready()?;
    let endpoints = Vec::from_iter((1..=HOSTS).map(address));
    let client = connect(&endpoints.join(","));
    // No instance starts after the last old one of an ordinary deploy exits, and the default timeout is long.
    let timeout = Retune { dead_node_timeout_ms: Some(40_000), ..Retune::default() };
    wait(RECOVERY_TIMEOUT, || {
        client
            .tune(timeout, CallOptions::default())
            .wait()
            .map(drop)
            .map_err(|error| error.to_string())
    })?;
    let scaling = Scaling { automatic: false, few_replicas: false, keeps_plain: true };
    let callers = Callers::start(2, &endpoints, seed, scaling);
    let batches = auto.then(|| Batches::start(&endpoints, seed));
    caches.iter_mut().for_each(|caches| caches.start(&endpoints));
    let events = Vec::from_iter(FOR_ALL.iter().chain(FOR_EPHEMERAL.iter().filter(|_| ephemeral)));
    let mut history = Vec::new();
    for nth in 0..EVENTS + usize::from(ephemeral) {
        let (name, event) = match nth {
            1 => FOR_ALL[0],
            EVENTS => FOR_EPHEMERAL[4],
            _ => **events.choose(&mut service.random).unwrap(),
        };
        history.push((name, machine::elapsed().as_secs()));
        *report.faults.entry(name.into()).or_default() += 1;
        if auto && (2..EVENTS).contains(&nth) {
            let split = || client.split(PartitionId(nth as u16 - 2), CallOptions::default()).wait();
            wait(RECOVERY_TIMEOUT, || split().map_err(|error| error.to_string()))?;
        }
        let outcome = event(&mut service).and_then(|()| service.recover(&client));
        outcome.map_err(|reason| format!("{history:?}: {reason}"))?;
    }
    wait(RECOVERY_TIMEOUT, || match client.members().wait() {
        Ok(members) if !ephemeral || members.len() == service.running.len() => {
            service.running.iter().try_for_each(node_healthy)
        }
        other => Err(format!("{history:?}: a dead member remains: {other:?}")),
    })?;
    caches.map_or(Ok(()), |caches| caches.join(&mut report.faults))?;
    batches.map(Batches::join).transpose()?;
    let mut operations = callers.join();
    let last = final_reads(&client, &mut operations)?;
    report.operations = operations.len();
    checks::linearizable(&operations)?;
    checks::exactly_once(&operations, &last, true, &|_| auto)?;
    // Ephemeral nodes would drain, and leave nothing to compare.
    if !ephemeral {
        service.close_all()?;
        report.identified = checks::replica_ids(&service.hosts())?;
        report.compared = checks::identical(&service.hosts())?;
    }
    Ok(())
}

impl Service {
    /// The hosts that the service's name would resolve to.
    fn hosts(&self) -> Vec<HostId> {
        self.running
            .iter()
            .chain(self.stopping.iter().map(|stopping| &stopping.0))
            .map(NodeSlot::host)
            .collect()
    }

    /// The unused hosts, in random order.
    fn free(&mut self) -> Vec<HostId> {
        let mut free = Vec::from_iter((1..=HOSTS).filter(|host| !self.hosts().contains(host)));
        free.shuffle(&mut self.random);
        free
    }

    /// Starts instances with empty disks.
    fn add(&mut self, count: usize) {
        let free = self.free();
        self.add_on(&free[..count], &[]);
    }

    /// Their `join` also has the hosts that will start `later`.
    fn add_on(&mut self, hosts: &[HostId], later: &[HostId]) {
        let all = [&self.hosts(), hosts, later].concat();
        for host in hosts {
            let mut slot = NodeSlot::new(*host, None);
            slot.ephemeral = self.ephemeral;
            slot.bootstrap_expect = Some(3);
            slot.zone = self.zoned.then(|| (host % 3).to_string());
            slot.auto = self.auto;
            slot.start(&all);
            self.running.push(slot);
        }
    }

    /// Deletes the disks of instances that have exited or used up their grace period.
    fn reap(&mut self) {
        let finished = |(slot, since): &mut (NodeSlot, Duration)| {
            slot.is_down() || machine::elapsed() > *since + GRACE
        };
        self.stopping.extract_if(.., finished).for_each(|(mut slot, _)| slot.wipe());
    }

    /// Waits for the readiness probes of all instances.
    fn ready(&mut self) -> Outcome {
        wait(RECOVERY_TIMEOUT, || {
            self.reap();
            self.running.iter().try_for_each(|slot| {
                if let Some(reason) = slot.take_exit() {
                    panic!("the node on host {} exited: {reason:?}", slot.host());
                }
                let metrics = slot.node().and_then(|node| node.metrics().wait().ok());
                let ready = metrics.is_some_and(|text| text.contains("\ndistkv_ready 1"));
                ready.then_some(()).ok_or(format!("host {} is not ready", slot.host()))
            })
        })
    }

    /// Half of the ephemeral instances only drain, and are killed as soon as that returns.
    fn terminate(&mut self, nth: usize) {
        let slot = self.running.remove(nth);
        if self.ephemeral && self.random.random() {
            slot.drain()
        } else {
            slot.close()
        }
        self.stopping.push((slot, machine::elapsed()));
    }

    fn exited(&mut self) -> Outcome {
        wait_until(RECOVERY_TIMEOUT, "an instance does not exit", || {
            self.reap();
            self.stopping.is_empty()
        })
    }

    fn close_all(&mut self) -> Outcome {
        self.running.iter().for_each(NodeSlot::close);
        wait_until(GRACE, "a node did not exit", || self.running.iter().all(NodeSlot::is_down))
    }

    /// Often very short, to hit moves in flight.
    fn pause(&mut self) {
        let longest = *[30, 500, 4000].choose(&mut self.random).unwrap();
        thread::sleep(Duration::from_millis(self.random.random_range(0..longest)));
    }

    /// Waits until the cluster tolerates the next failure.
    fn recover(&mut self, client: &Client) -> Outcome {
        self.exited()?;
        self.ready()?;
        wait(RECOVERY_TIMEOUT, || match client.health(CallOptions::default()).wait() {
            Ok(problems) if problems.is_empty() => Ok(()),
            other => Err(format!("{other:?}")),
        })
    }

    fn rolling(&mut self) -> Outcome {
        for _ in 0..3 {
            let surge = !self.ephemeral || self.random.random_bool(0.8);
            if surge {
                self.add(1);
                self.ready()?;
                self.pause();
            }
            self.terminate(0);
            if !self.ephemeral {
                self.exited()?;
            } else if !surge {
                self.pause();
                self.add(1);
                self.ready()?;
            }
        }
        Ok(())
    }

    fn kill_one(&mut self) -> Outcome {
        self.running.remove(self.random.random_range(0..3)).wipe();
        self.pause();
        self.add(1);
        Ok(())
    }

    /// Scripts with the service's settings, or a bad version in a crash loop.
    fn short_lived(&mut self) -> Outcome {
        for _ in 0..3 {
            let count = self.random.random_range(1..=3);
            let healthy = self.running.len();
            self.add(count);
            self.pause();
            self.pause();
            self.running.drain(healthy..).for_each(|mut slot| slot.wipe());
            self.pause();
        }
        Ok(())
    }

    fn crash_loop(&mut self) -> Outcome {
        self.running.remove(self.random.random_range(0..3)).wipe();
        self.short_lived()?;
        self.add(1);
        Ok(())
    }

    /// SIGTERM, and SIGKILL at any point of the shutdown. The disk stays.
    fn restart(&mut self) -> Outcome {
        let nth = self.random.random_range(0..3);
        let hosts = self.hosts();
        self.running[nth].close();
        self.pause();
        self.running[nth].kill();
        self.pause();
        self.running[nth].start(&hosts);
        Ok(())
    }

    fn blue_green(&mut self) -> Outcome {
        self.add(3);
        self.ready()?;
        self.pause();
        (0..3).for_each(|_| self.terminate(0));
        Ok(())
    }

    fn scale(&mut self) -> Outcome {
        self.add(7);
        self.ready()?;
        self.pause();
        self.running.shuffle(&mut self.random);
        for _ in 0..7 {
            self.terminate(0);
            thread::sleep(Duration::from_millis(self.random.random_range(0..100)));
        }
        Ok(())
    }

    /// Any one instance is killed while another drains, with two spares.
    fn kill_during_drain(&mut self) -> Outcome {
        self.add(2);
        self.ready()?;
        self.terminate(0);
        self.pause();
        self.running.remove(self.random.random_range(0..4)).wipe();
        Ok(())
    }

    /// There is no spare, so the groups must not shrink to the survivor and the dead member.
    fn drain_after_kill(&mut self) -> Outcome {
        self.running.shuffle(&mut self.random);
        self.running.remove(0).wipe();
        thread::sleep(Duration::from_millis(self.random.random_range(0..300)));
        self.terminate(0);
        thread::sleep(Duration::from_secs(3));
        self.add(2);
        Ok(())
    }

    /// Pauses the hosts, or cuts them off from the others.
    fn silence(&mut self, hosts: &[HostId]) {
        if self.random.random() {
            return hosts.iter().for_each(|host| machine::pause(*host));
        }
        for other in (1..=HOSTS).filter(|other| !hosts.contains(other)) {
            for host in hosts {
                machine::link(*host, other, Link::cut());
                machine::link(other, *host, Link::cut());
            }
        }
    }

    /// Old instances drain while the new ones, or any others, are silent for up to half of the drain timeout.
    fn interrupted_drains(&mut self) -> Outcome {
        let count = self.random.random_range(1..=3);
        self.add(count);
        self.ready()?;
        let mut hosts = self.hosts();
        if self.random.random() {
            hosts.shuffle(&mut self.random);
        }
        let silent = &hosts[self.random.random_range(2..=3)..];
        if self.random.random() {
            self.silence(silent);
            self.pause();
            (0..count).for_each(|_| self.terminate(0));
        } else {
            (0..count).for_each(|_| self.terminate(0));
            thread::sleep(Duration::from_millis(self.random.random_range(0..500)));
            self.silence(silent);
        }
        thread::sleep(Duration::from_millis(self.random.random_range(1000..12_000)));
        self.reap();
        machine::heal();
        Ok(())
    }

    /// One instance drains while three of five are silent, and the fifth is killed as they return.
    fn kill_after_silence(&mut self) -> Outcome {
        self.add(2);
        self.ready()?;
        self.silence(&self.hosts()[2..]);
        thread::sleep(Duration::from_secs(3));
        self.terminate(0);
        thread::sleep(Duration::from_secs(10));
        self.reap();
        self.running.remove(0).wipe();
        machine::heal();
        Ok(())
    }

    /// All stop at once, and their replacements start later. In place of DNS, a deploy first puts those into every `join`.
    fn delete_all(&mut self) -> Outcome {
        wait_until(RECOVERY_TIMEOUT, "a dead member remains", || {
            let client = self.running[0].node().and_then(|node| node.client().ok());
            client.is_some_and(|client| {
                client.members().wait().is_ok_and(|members| members.len() == 3)
            })
        })?;
        let free = self.free();
        self.add_on(&free[..3], &free[3..6]);
        self.ready()?;
        (0..3).for_each(|_| self.terminate(0));
        self.exited()?;
        (0..3).for_each(|_| self.terminate(0));
        thread::sleep(Duration::from_millis(self.random.random_range(0..15_000)));
        self.reap();
        self.add_on(&free[3..6], &[]);
        Ok(())
    }

    /// All stop together, and start again on their disks.
    fn full_stop(&mut self) -> Outcome {
        self.close_all()?;
        let hosts = self.hosts();
        for nth in 0..3 {
            self.running[nth].start(&hosts);
            self.pause();
        }
        Ok(())
    }
}
