//! `--local-reads`: most nodes have the setting, and the workloads send lease reads to any replica.
//!
//! A read lease is too short for two random faults to coincide in it, so [`check`] times them deliberately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Consistency, PartitionId, Rescale};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::clients::with_timeout;
use crate::machine::{self, Faults, HostId, Link};
use crate::nodes::NodeSlot;
use crate::scenario::{RECOVERY_TIMEOUT, wait_healthy, wait_until};

const KEY: Bytes = Bytes::from_static(b"local");
/// The timeout of a call, and the longest pause between two.
const CALL_TIMEOUT: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(20);
/// The writers per node in a scale-in.
const WRITERS: usize = 4;
/// The longest that a failed holder may delay writes.
const MAX_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Pause,
    HungDisk,
    Isolation,
    /// Nothing fails.
    ScaleIn,
    /// The holder is also isolated during the following ones.
    Transfer,
    LeaderRestart,
    Removal,
}

#[derive(Default)]
struct History {
    stopped: AtomicBool,
    /// The highest revision that a write or read has returned.
    seen: AtomicU64,
    stale: AtomicBool,
    local: AtomicU64,
    writes: AtomicU64,
}

/// Runs the faults on three nodes with one partition, and leaves the hosts empty.
pub fn check(seed: u64, counts: &mut BTreeMap<String, u64>) -> Result<(), String> {
    let mut random = SmallRng::seed_from_u64(seed.rotate_left(16));
    let mut slots = [1, 2, 3].map(|host| NodeSlot::new(host, None));
    for slot in &mut slots {
        slot.bootstrap_expect = Some(3);
        slot.auto = true;
        slot.start(&[1, 2, 3]);
    }
    // These change the cluster permanently.
    let last = [Fault::LeaderRestart, Fault::ScaleIn, Fault::Removal][seed as usize % 3];
    for fault in [Fault::Transfer, Fault::Pause, Fault::HungDisk, Fault::Isolation, last] {
        let history = Arc::new(History::default());
        let result = match fault {
            Fault::ScaleIn => scale_in(&slots, &history),
            _ => run(fault, &mut slots, &history, &mut random),
        };
        history.stopped.store(true, SeqCst);
        if history.stale.load(SeqCst) {
            return Err(format!("{fault:?}: a local read was stale"));
        }
        result.map_err(|reason| format!("local reads, {fault:?}: {reason}"))?;
        *counts.entry("(targeted local reads)".into()).or_default() += history.local.load(SeqCst);
    }
    slots.iter_mut().for_each(NodeSlot::wipe);
    Ok(())
}

fn run(
    fault: Fault,
    slots: &mut [NodeSlot; 3],
    history: &Arc<History>,
    random: &mut SmallRng,
) -> Result<(), String> {
    wait_healthy(slots)?;
    let leader = leader_of(slots).ok_or("there is no leader")?;
    let holder = (leader + random.random_range(1..3)) % 3;
    let other = 3 - leader - holder;
    repeat(&slots[other], history, random.random(), write);
    repeat(&slots[holder], history, random.random(), read);
    wait_until(RECOVERY_TIMEOUT, "no lease", || history.local.load(SeqCst) > 5)?;
    thread::sleep(random.random_range(Duration::ZERO..10 * PAUSE));
    let host = slots[holder].host();
    let node = slots[other].node().unwrap();
    let admin = node.client().unwrap();
    let follows = leader_of(slots) == Some(leader);
    match fault {
        Fault::Transfer => {
            drop(admin.transfer(PartitionId(0), node.id(), CallOptions::default()).wait());
        }
        Fault::Removal => {
            let mut change = Rescale::default();
            change.replication_factor = Some(1);
            drop(admin.rescale(change, CallOptions::default()).wait());
        }
        Fault::LeaderRestart => {
            // Only a follower without recent leader contact would vote.
            isolate(slots[other].host());
            thread::sleep(4 * MAX_DELAY);
            slots[leader].kill();
            machine::heal_links();
            // With the default timeout, the lease would end before the election.
            slots[leader].election = Some(Duration::from_millis(100));
            slots[leader].start(&[]);
            // A starting node would wait for a member that is cut off.
            thread::sleep(CALL_TIMEOUT);
        }
        Fault::Pause | Fault::HungDisk | Fault::Isolation | Fault::ScaleIn => {}
    }
    match fault {
        Fault::Pause => machine::pause(host),
        Fault::HungDisk => machine::set_faults(host, Faults { hung: true, ..Faults::default() }),
        _ => isolate(host),
    }
    thread::sleep(CALL_TIMEOUT);
    let before = history.writes.load(SeqCst);
    thread::sleep(MAX_DELAY);
    let resumed = history.writes.load(SeqCst) > before;
    machine::resume(host);
    machine::heal();
    thread::sleep(MAX_DELAY / 2);
    match fault {
        Fault::Pause | Fault::HungDisk | Fault::Isolation if follows && !resumed => {
            Err(format!("writes waited for more than {MAX_DELAY:?}"))
        }
        _ => Ok(()),
    }
}

/// Goes from three replicas to two and then to one, while every node reads and writes. The last change needs no
/// follower's acknowledgement, and the pause before it lets the remaining follower get a lease again.
///
/// A read can be stale only for the few milliseconds that the removed replica lasts, and only if that is not already
/// waiting for another write of the key. So the writers never pause, and each has a key of its own.
fn scale_in(slots: &[NodeSlot; 3], history: &Arc<History>) -> Result<(), String> {
    wait_healthy(slots)?;
    for (writer, slot) in slots.iter().cycle().take(WRITERS * slots.len()).enumerate() {
        let node = slot.node().unwrap();
        let key = Bytes::from(format!("writer/{writer}"));
        let history = history.clone();
        machine::spawn_on(slot.host(), move || {
            let client = node.client().unwrap();
            while !history.stopped.load(SeqCst) {
                write_and_read_back(&client, &key, &history);
            }
        });
    }
    let admin = slots[0].node().unwrap().client().unwrap();
    for replicas in [2, 1] {
        thread::sleep(MAX_DELAY);
        let mut change = Rescale::default();
        change.replication_factor = Some(replicas);
        admin.rescale(change, CallOptions::default()).wait().map_err(|error| error.to_string())?;
        wait_until(RECOVERY_TIMEOUT, "a replica is not removed", || {
            let scaling = admin.scaling(CallOptions::default()).wait();
            scaling.is_ok_and(|scaling| scaling.partitions[0].nodes.len() == usize::from(replicas))
        })?;
    }
    thread::sleep(MAX_DELAY);
    Ok(())
}

fn write_and_read_back(client: &Client, key: &Bytes, history: &History) {
    let Ok(written) = client.put(key.clone(), Bytes::new(), options()).wait() else {
        return thread::sleep(PAUSE);
    };
    let get = client.get(key.clone(), options());
    let immediate = get.is_ready();
    if let Ok(entry) = get.wait() {
        history.local.fetch_add(immediate.into(), SeqCst);
        history.stale.fetch_or(entry.is_none_or(|entry| entry.revision < written), SeqCst);
    }
}

fn isolate(host: HostId) {
    for peer in (1..=3).filter(|peer| *peer != host) {
        machine::link(host, peer, Link::cut());
        machine::link(peer, host, Link::cut());
    }
}

fn leader_of(slots: &[NodeSlot]) -> Option<usize> {
    let status = |slot: &NodeSlot| slot.node()?.status().wait().ok();
    slots.iter().position(|slot| status(slot).is_some_and(|status| status.leaders > 0))
}

/// Makes calls in a node's own process.
fn repeat(slot: &NodeSlot, history: &Arc<History>, seed: u64, call: fn(&Client, &History)) {
    let node = slot.node().unwrap();
    let history = history.clone();
    machine::spawn_on(slot.host(), move || {
        let client = node.client().unwrap();
        let mut random = SmallRng::seed_from_u64(seed);
        while !history.stopped.load(SeqCst) {
            call(&client, &history);
            thread::sleep(random.random_range(Duration::ZERO..PAUSE));
        }
    });
}

fn options() -> CallOptions {
    CallOptions { consistency: Consistency::Lease, ..with_timeout(CALL_TIMEOUT) }
}

fn write(client: &Client, history: &History) {
    if let Ok(revision) = client.put(KEY, Bytes::new(), options()).wait() {
        history.seen.fetch_max(revision, SeqCst);
        history.writes.fetch_add(1, SeqCst);
    }
}

fn read(client: &Client, history: &History) {
    let seen = history.seen.load(SeqCst);
    let get = client.get(KEY, options());
    let immediate = get.is_ready();
    if let Ok(revision) = get.wait().map(|entry| entry.map_or(0, |entry| entry.revision)) {
        history.local.fetch_add(immediate.into(), SeqCst);
        history.stale.fetch_or(revision < seen, SeqCst);
        history.seen.fetch_max(revision, SeqCst);
    }
}
