//! `--local-reads`: most nodes have the setting, and the workloads send lease reads to any replica.
//!
//! A read lease is too short for two random faults to meet in it, so [`check`] aims them at one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Consistency, PartitionId, Rescale};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::machine::{self, Faults, HostId, Link};
use crate::nodes::Seat;
use crate::scenario::{RECOVERY, at_rest, wait};

const KEY: Bytes = Bytes::from_static(b"local");
/// The timeout of a call, and the longest pause between two.
const CALL: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(20);
/// The longest that a failed holder may delay writes.
const MAX_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Pause,
    HungDisk,
    Isolation,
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
    let mut seats = [1, 2, 3].map(|host| Seat::new(host, None));
    for seat in &mut seats {
        (seat.bootstrap_expect, seat.auto) = (Some(3), true);
        seat.start(&[1, 2, 3]);
    }
    // These two change the cluster for good.
    let last = if seed.is_multiple_of(2) { Fault::LeaderRestart } else { Fault::Removal };
    for fault in [Fault::Transfer, Fault::Pause, Fault::HungDisk, Fault::Isolation, last] {
        let history = Arc::new(History::default());
        let result = run(fault, &mut seats, &history, &mut random);
        history.stopped.store(true, SeqCst);
        if history.stale.load(SeqCst) {
            return Err(format!("{fault:?}: a local read was stale"));
        }
        result.map_err(|why| format!("local reads, {fault:?}: {why}"))?;
        *counts.entry("(targeted local reads)".into()).or_default() += history.local.load(SeqCst);
    }
    seats.iter_mut().for_each(Seat::wipe);
    Ok(())
}

fn run(
    fault: Fault,
    seats: &mut [Seat; 3],
    history: &Arc<History>,
    random: &mut SmallRng,
) -> Result<(), String> {
    wait(RECOVERY, || seats.iter().try_for_each(at_rest))?;
    let leader = leader_of(seats).ok_or("there is no leader")?;
    let holder = (leader + random.random_range(1..3)) % 3;
    let other = 3 - leader - holder;
    repeat(&seats[other], history, random.random(), write);
    repeat(&seats[holder], history, random.random(), read);
    wait(RECOVERY, || (history.local.load(SeqCst) > 5).then_some(()).ok_or("no lease".into()))?;
    thread::sleep(random.random_range(Duration::ZERO..10 * PAUSE));
    let (host, node) = (seats[holder].host(), seats[other].node().unwrap());
    let (admin, follows) = (node.client().unwrap(), leader_of(seats) == Some(leader));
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
            // Only a follower that has not heard from the leader would vote.
            isolate(seats[other].host());
            thread::sleep(4 * MAX_DELAY);
            seats[leader].kill();
            machine::heal_links();
            // With the default timeout, the lease would end before the election.
            seats[leader].election = Some(Duration::from_millis(100));
            seats[leader].start(&[]);
            // A starting node would wait for a member that is cut off.
            thread::sleep(CALL);
        }
        Fault::Pause | Fault::HungDisk | Fault::Isolation => {}
    }
    match fault {
        Fault::Pause => machine::pause(host),
        Fault::HungDisk => machine::set_faults(host, Faults { hung: true, ..Faults::default() }),
        _ => isolate(host),
    }
    thread::sleep(CALL);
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

fn isolate(host: HostId) {
    for peer in (1..=3).filter(|peer| *peer != host) {
        machine::link(host, peer, Link::cut());
        machine::link(peer, host, Link::cut());
    }
}

fn leader_of(seats: &[Seat]) -> Option<usize> {
    let status = |seat: &Seat| seat.node()?.status().wait().ok();
    seats.iter().position(|seat| status(seat).is_some_and(|status| status.leaders > 0))
}

/// Makes calls in a node's own process.
fn repeat(seat: &Seat, history: &Arc<History>, seed: u64, call: fn(&Client, &History)) {
    let (node, history) = (seat.node().unwrap(), history.clone());
    machine::spawn_on(seat.host(), move || {
        let (client, mut random) = (node.client().unwrap(), SmallRng::seed_from_u64(seed));
        while !history.stopped.load(SeqCst) {
            call(&client, &history);
            thread::sleep(random.random_range(Duration::ZERO..PAUSE));
        }
    });
}

fn options() -> CallOptions {
    CallOptions { timeout: Some(CALL), consistency: Consistency::Lease, ..CallOptions::default() }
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
