//! Times faults against the lease of a cache, which is too short for two random ones to coincide in it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, NodeId, PartitionId, Rescale};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{Caches, GROUPED, History, ROOTS, SHARED, TTL, deposed, old_worker, options};
use crate::clients::connect;
use crate::machine::{self, HostId, Link, call_on};
use crate::nodes::{NodeSlot, address, key_in};
use crate::scenario::{RECOVERY_TIMEOUT, cluster_healthy, wait, wait_until};

/// All have `local_reads`, and one of them has no replica of a partition.
const HOSTS: [HostId; 4] = [1, 2, 3, 5];
/// Longer than a lease.
const OUTAGE: Duration = Duration::from_millis(1000);

#[derive(Clone, Copy, Debug)]
enum Event {
    /// Replies and invalidations are delayed.
    SlowLinks,
    Ttl,
    Declaration,
    Pause,
    Kill,
    Isolation,
    DeposedLeader,
    /// The holder is also cut off during the following ones.
    Transfer,
    Split,
    SoleVoterRestart,
}

struct Cluster<'a> {
    slots: [NodeSlot; 4],
    admin: Client,
    history: &'a Arc<History>,
    random: SmallRng,
}

/// Runs some of the events on four nodes, and leaves the hosts empty.
pub fn check(seed: u64, counts: &mut BTreeMap<String, u64>) -> Result<(), String> {
    use Event::{
        Declaration, DeposedLeader, Isolation, Kill, Pause, SlowLinks, SoleVoterRestart, Split,
        Transfer, Ttl,
    };
    let mut caches = Caches::new(seed, true);
    let mut slots = HOSTS.map(|host| NodeSlot::new(host, None));
    for slot in &mut slots {
        slot.bootstrap_expect = Some(4);
        slot.start(&HOSTS);
    }
    let endpoints = HOSTS.map(address);
    let admin = connect(&endpoints.join(","));
    let history = caches.history.clone();
    caches.start(&endpoints);
    let random = SmallRng::seed_from_u64(seed.rotate_left(24));
    let mut cluster = Cluster { slots, admin, history: &history, random };
    // The last one changes the cluster permanently.
    let events = match seed % 3 {
        0 => [SlowLinks, Pause, DeposedLeader, Declaration, Split],
        1 => [SlowLinks, Ttl, Kill, DeposedLeader, SoleVoterRestart],
        _ => [SlowLinks, Isolation, DeposedLeader, Transfer, Split],
    };
    let result = events.into_iter().try_for_each(|event| {
        *counts.entry(format!("(caches: {event:?})")).or_default() += 1;
        let result =
            cluster.run(event).and_then(|()| history.violation.get().cloned().map_or(Ok(()), Err));
        result.map_err(|reason| format!("caches, {event:?}: {reason}"))
    });
    let joined = caches.join(counts);
    cluster.slots.iter_mut().for_each(NodeSlot::wipe);
    result.and(joined)
}

impl Cluster<'_> {
    fn run(&mut self, event: Event) -> Result<(), String> {
        let failed = |error: kvcore::api::Error| error.to_string();
        wait(RECOVERY_TIMEOUT, || cluster_healthy(&self.slots, &self.admin))?;
        if matches!(event, Event::SoleVoterRestart) {
            let mut change = Rescale::default();
            change.replication_factor = Some(1);
            self.admin.rescale(change, CallOptions::default()).wait().map_err(failed)?;
            wait(RECOVERY_TIMEOUT, || cluster_healthy(&self.slots, &self.admin))?;
        }
        let root = self.random.random_range(0..ROOTS);
        let scaling = self.admin.scaling(CallOptions::default()).wait().map_err(failed)?;
        let placed = scaling
            .partitions
            .iter()
            .find(|placed| usize::from(placed.partition) == root)
            .ok_or("no root")?;
        let (replicas, others): (Vec<_>, Vec<_>) =
            (0..HOSTS.len()).partition(|nth| placed.nodes.contains(&self.id(*nth).to_string()));
        let holder = *others.choose(&mut self.random).ok_or("every node has a replica")?;
        let host = HOSTS[holder];
        let partition = PartitionId(root as u16);
        self.history.focus.store(root, SeqCst);
        let hits = || self.history.immediate[host].load(SeqCst);
        let before = hits();
        wait_until(RECOVERY_TIMEOUT, "the cache answers no read", || hits() > before + 10)?;
        thread::sleep(self.random.random_range(Duration::ZERO..OUTAGE / 5));
        match event {
            Event::SlowLinks => {
                let link = || Link { delay: Duration::ZERO..Duration::from_millis(10), lost: 0 };
                HOSTS.into_iter().for_each(|host| set_links(host, link));
                thread::sleep(2 * OUTAGE);
            }
            Event::Ttl => self.check_ttl(root, holder).map_err(failed)?,
            Event::Declaration => self.check_declaration(root, holder).map_err(failed)?,
            Event::Pause => machine::pause(host),
            Event::Kill => self.slots[holder].kill(),
            Event::Isolation => {
                set_links(host, Link::cut);
                // Long enough for its renewal to time out.
                thread::sleep(2 * OUTAGE);
            }
            Event::DeposedLeader => {
                // The election that the previous event has caused may still be running.
                let mut leader = placed.leader.clone();
                if leader.is_none() {
                    wait_until(RECOVERY_TIMEOUT, "no leader is elected", || {
                        leader = self.leader_of(root);
                        leader.is_some()
                    })?;
                }
                let leads = |nth: &&usize| leader == Some(self.id(**nth).to_string());
                let leader = *replicas.iter().find(leads).ok_or("no leader")?;
                let follower = *replicas.iter().find(|nth| !leads(nth)).ok_or("no follower")?;
                let follower = (HOSTS[follower], self.slots[follower].node().unwrap());
                let key = key_in(root, "deposed");
                if deposed::is_stale(HOSTS[leader], follower, &key).map_err(failed)? {
                    self.history.fail("missed a write of the next leader", &key);
                }
            }
            Event::Transfer => {
                let to = *replicas.choose(&mut self.random).unwrap();
                let to = self.id(to);
                drop(self.admin.transfer(partition, to, CallOptions::default()).wait());
                set_links(host, Link::cut);
            }
            Event::Split => {
                drop(self.admin.split(partition, CallOptions::default()).wait());
                thread::sleep(self.random.random_range(Duration::ZERO..OUTAGE / 2));
                set_links(host, Link::cut);
            }
            Event::SoleVoterRestart => {
                let voter = replicas[0];
                let key = key_in(root, "cached by a worker");
                let cached = old_worker::cache(&address(HOSTS[voter]), partition, key.clone());
                let cached_until = cached.map_err(failed)?;
                self.slots[voter].kill();
                self.slots[voter].start(&[]);
                let client = self.slots[holder].node().unwrap().client().map_err(failed)?;
                let written = key.clone();
                let put = call_on(host, move || {
                    client.put(written, Bytes::new(), CallOptions::default()).wait()
                });
                if put.is_ok() && machine::elapsed() < cached_until {
                    self.history.fail("could still hit a worker's cache after a write", &key);
                }
                self.history.put(&self.admin, &self.history.registers[root][SHARED]);
            }
        }
        thread::sleep(OUTAGE);
        machine::resume(host);
        machine::heal();
        if self.slots[holder].is_down() {
            self.slots[holder].start(&[]);
        }
        thread::sleep(OUTAGE / 2);
        Ok(())
    }

    fn leader_of(&self, root: usize) -> Option<String> {
        let scaling = self.admin.scaling(CallOptions::default()).wait().ok()?;
        scaling.partitions.into_iter().find(|placed| usize::from(placed.partition) == root)?.leader
    }

    fn id(&self, nth: usize) -> NodeId {
        self.slots[nth].node().unwrap().id()
    }

    /// A declaration moves an absent key to another partition, where it is then written.
    fn check_declaration(&self, root: usize, holder: usize) -> kvcore::api::Result<()> {
        let client = self.slots[holder].node().unwrap().client()?;
        let get = || {
            let client = client.clone();
            let history = self.history.clone();
            let get = move || history.get(&client, &history.registers[root][GROUPED]);
            drop(call_on(HOSTS[holder], get));
        };
        get();
        self.admin.colocate("cached/".into(), 1, CallOptions::default()).wait()?;
        self.history.put(&self.admin, &self.history.registers[root][GROUPED]);
        get();
        Ok(())
    }

    /// Without faults, a cached key is absent as soon as a TTL that it gets later has ended.
    fn check_ttl(&self, root: usize, holder: usize) -> kvcore::api::Result<()> {
        let key = key_in(root, "cached until");
        let client = self.slots[holder].node().unwrap().client()?;
        let get = || {
            let client = client.clone();
            let key = key.clone();
            call_on(HOSTS[holder], move || client.get(key, options()).wait())
        };
        self.admin.put(key.clone(), Bytes::new(), CallOptions::default()).wait()?;
        get()?;
        self.admin.set_ttl(key.clone(), Some(TTL), CallOptions::default()).wait()?;
        get()?;
        thread::sleep(TTL + Duration::from_millis(1));
        if get()?.is_some() {
            self.history.fail("found it after its TTL", &key);
        }
        Ok(())
    }
}

/// Sets the links between a host and the other nodes.
fn set_links(host: HostId, link: impl Fn() -> Link) {
    for peer in HOSTS.into_iter().filter(|peer| *peer != host) {
        machine::link(host, peer, link());
        machine::link(peer, host, link());
    }
}
