//! Progress while the clients' wall clocks are wrong, and after those of the nodes have jumped and were corrected.
//!
//! All thin clients share the clock of one host. They compete with clients in the process of a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, Client, Error, Expiry, Transaction};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::clients::{connect, with_timeout};
use crate::faults::CLIENTS;
use crate::machine;
use crate::nodes::{NodeSlot, PLAIN_PARTITION, address, key_in};
use crate::scenario::wait_healthy;

/// By how many seconds a clock is wrong. Each is longer than [`TRANSACTION_TIMEOUT`].
const ERRORS: [i64; 5] = [10, 90, 600, 3600, 30 * 3600];
/// The timeouts of a call on the busy key, and of a write during a failover.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a transaction's function runs, and the shorter pause between plain writes.
const BODY_DURATION: Duration = Duration::from_millis(40);
const PAUSE: Duration = Duration::from_millis(15);
/// The transactions that each of two clients must commit.
const COMMITS: u64 = 3;
/// Long enough for the nodes to exchange their times.
const EXCHANGE: Duration = Duration::from_secs(2);

/// Runs on a cluster of three or more nodes that are all up. It leaves them up, and all clocks right.
pub fn check(seed: u64, slots: &[NodeSlot]) -> Result<(), String> {
    let mut random = SmallRng::seed_from_u64(seed.rotate_left(17));
    let mut error = || *ERRORS.choose(&mut random).unwrap();
    let ahead = error();
    let behind = -error();
    let jump = error();
    wait_healthy(slots)?;
    for seconds in [ahead, behind] {
        machine::set_wall_clock(CLIENTS, seconds);
        busy_key(slots, &slots[random.random_range(0..slots.len())], seconds)
            .map_err(|reason| format!("a busy key, with clients off by {seconds} s: {reason}"))?;
    }
    let seconds = if random.random() { ahead } else { behind };
    machine::set_wall_clock(CLIENTS, seconds);
    failover(slots, jump).map_err(|reason| {
        format!("a failover after a jump of {jump} s, with clients off by {seconds} s: {reason}")
    })?;
    machine::set_wall_clock(CLIENTS, 0);
    wait_healthy(slots)
}

fn thin_client(slots: &[NodeSlot]) -> Client {
    connect(&Vec::from_iter(slots.iter().map(|slot| address(slot.host()))).join(","))
}

/// Runs a task with a new client in the process of a node.
fn spawn_embedded<T: Send + 'static>(
    slot: &NodeSlot,
    task: impl FnOnce(Client) -> Result<T, String> + Send + 'static,
) -> Receiver<Result<T, String>> {
    let handle = slot.handle();
    let (send, result) = mpsc::channel();
    machine::spawn_on(slot.host(), move || {
        let client = handle.node().and_then(|node| node.client().ok());
        drop(send.send(client.ok_or("the node is down".into()).and_then(task)));
    });
    result
}

/// A counter that two clients change in transactions, and one with plain writes, until both reach [`COMMITS`].
struct BusyKey {
    key: Bytes,
    commits: [AtomicU64; 2],
    writes: AtomicU64,
    deadline: Duration,
}

impl BusyKey {
    fn is_done(&self) -> bool {
        self.commits.iter().all(|count| count.load(Ordering::Relaxed) >= COMMITS)
    }

    fn should_continue(&self) -> bool {
        !self.is_done() && machine::elapsed() < self.deadline
    }

    fn transact(&self, client: &Client, nth: usize) -> Result<(), String> {
        let add = |transaction: &Transaction| -> Result<(), Error> {
            let read = transaction.get(self.key.clone()).wait()?;
            let count: u64 = read.map_or(0, |text| str::from_utf8(&text).unwrap().parse().unwrap());
            thread::sleep(BODY_DURATION);
            transaction.put(self.key.clone(), (count + 1).to_string().into(), Expiry::Never)
        };
        while self.should_continue() {
            client
                .transact(add, with_timeout(TRANSACTION_TIMEOUT))
                .map_err(|error| format!("client {nth}: {error}"))?;
            self.commits[nth].fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn write(&self, client: &Client) -> Result<(), String> {
        while self.should_continue() {
            let written =
                client.increment(self.key.clone(), 1, with_timeout(TRANSACTION_TIMEOUT)).wait();
            written.map_err(|error| format!("a plain write: {error}"))?;
            self.writes.fetch_add(1, Ordering::Relaxed);
            thread::sleep(PAUSE);
        }
        Ok(())
    }
}

fn busy_key(slots: &[NodeSlot], competitor: &NodeSlot, name: i64) -> Result<(), String> {
    let client = thin_client(slots);
    let busy = Arc::new(BusyKey {
        key: format!("busy {name}").into(),
        commits: Default::default(),
        writes: AtomicU64::default(),
        deadline: machine::elapsed() + TRANSACTION_TIMEOUT,
    });
    let first = busy.clone();
    let second = busy.clone();
    let others = [
        spawn_embedded(competitor, move |client| first.write(&client)),
        spawn_embedded(competitor, move |client| second.transact(&client, 1)),
    ];
    busy.transact(&client, 0)?;
    others.iter().try_for_each(|result| result.recv().unwrap())?;
    if !busy.is_done() {
        return Err(format!("the two clients committed {:?} transactions", busy.commits));
    }
    let counts = busy.commits.iter().chain([&busy.writes]);
    let acknowledged = counts.map(|count| count.load(Ordering::Relaxed)).sum();
    expect_count(client, busy.key.clone(), acknowledged)
}

/// Moves a partition's log time ahead, and pauses its leader. Each new client's first write must get through.
fn failover(slots: &[NodeSlot], jump: i64) -> Result<(), String> {
    let key = key_in(PLAIN_PARTITION, "failover");
    let options = || with_timeout(FAILOVER_TIMEOUT);
    let add = |key: Bytes| {
        move |client: Client| {
            client.increment(key, 1, options()).wait().map_err(|error| error.to_string())
        }
    };
    slots.iter().for_each(|slot| machine::set_wall_clock(slot.host(), jump));
    spawn_embedded(&slots[0], add(key.clone())).recv().unwrap()?;
    slots.iter().for_each(|slot| machine::set_wall_clock(slot.host(), 0));
    thread::sleep(EXCHANGE);

    let client = thin_client(slots);
    client.get(key.clone(), options()).wait().map_err(|error| error.to_string())?;
    let status = client.scaling(options()).wait().map_err(|error| error.to_string())?;
    let held =
        status.partitions.iter().find(|placed| usize::from(placed.partition) == PLAIN_PARTITION);
    let leader = held.and_then(|placed| placed.leader.clone());
    let leads = |slot: &NodeSlot| slot.node().map(|node| node.id().to_string()) == leader;
    // Without a leader, a transfer is in progress, and any node will do.
    let paused = slots.iter().position(leads).unwrap_or(0);
    machine::pause(slots[paused].host());
    let others = slots.iter().filter(|slot| slot.host() != slots[paused].host());
    let others = Vec::from_iter(others.map(|slot| spawn_embedded(slot, add(key.clone()))));
    add(key.clone())(client.clone())?;
    others.iter().try_for_each(|result| result.recv().unwrap().map(drop))?;
    machine::resume(slots[paused].host());
    wait_healthy(slots)?;
    expect_count(client, key, 2 + others.len() as u64)
}

/// Checks that each acknowledged addition was applied once, and closes the client.
fn expect_count(client: Client, key: Bytes, expected: u64) -> Result<(), String> {
    let found = client
        .get(key, with_timeout(FAILOVER_TIMEOUT))
        .wait()
        .map_err(|error| error.to_string())?;
    client.close();
    match found.map(|entry| entry.value) {
        Some(value) if value == expected.to_string() => Ok(()),
        value => Err(format!("{expected} additions were acknowledged, and the key has {value:?}")),
    }
}
