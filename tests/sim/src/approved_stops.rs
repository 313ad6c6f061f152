//! Stops nodes that `ok-to-stop` approves while links are down, and checks that every group still serves.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use kvcore::api::{Bytes, CallOptions, Client, Kind, NodeId, Rescale};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::machine::{self, HostId, Link};
use crate::nodes::{PARTITIONS, Seat, partition};
use crate::scenario::{RECOVERY, at_rest, wait};

/// How soon some node must be approved, if one may be; and how soon after a stop the groups must serve.
const LIMIT: Duration = Duration::from_secs(10);
const PROBE: Duration = Duration::from_millis(500);
const ROUNDS: usize = 2;

/// The directions in which nothing arrives.
type Cuts = BTreeSet<(HostId, HostId)>;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Cut,
    OneWay,
    /// Two sides share only one node.
    Bridge,
}

/// Runs on three to five nodes of its own, counts the stops by fault, and leaves the hosts empty.
pub fn check(seed: u64, counts: &mut BTreeMap<String, u64>) -> Result<(), String> {
    let mut random = SmallRng::seed_from_u64(seed.rotate_left(16));
    let size = *[3, 3, 4, 5].choose(&mut random).unwrap();
    let mut hosts: Vec<HostId> = (1..=size).collect();
    let mut seats: Vec<Seat> = hosts.iter().map(|host| Seat::new(*host, None)).collect();
    for seat in &mut seats {
        seat.bootstrap_expect = Some(size as u16);
        seat.auto = seed.is_multiple_of(3);
        seat.start(&hosts);
    }
    for round in 1..=ROUNDS {
        wait(RECOVERY, || seats.iter().try_for_each(at_rest))?;
        hosts.shuffle(&mut random);
        let first = id(&seats[hosts[0] - 1])?;
        wait(RECOVERY, || approves(&seats[0], first)?)
            .map_err(|why| format!("ok-to-stop refuses without a fault: {why}"))?;

        let fault = *[Fault::Cut, Fault::OneWay, Fault::Bridge].choose(&mut random).unwrap();
        let cuts = fault.cuts(&hosts, &mut random);
        cuts.iter().for_each(|(from, to)| machine::link(*from, *to, Link::cut()));
        tracing::info!(?fault, ?cuts, "links are cut before a stop");
        // Half of the checks come before the nodes have noticed, and half after they have begun to relay.
        if random.random_bool(0.5) {
            thread::sleep(Duration::from_millis(random.random_range(2000..4000)));
        }
        let context = |why| format!("{size} nodes with {cuts:?} cut: {why}");
        let approved = find_approved(&seats, &hosts, &cuts, &mut random).map_err(context)?;
        if let Some(host) = approved {
            stop(&mut seats[host - 1], &mut random)?;
            wait(LIMIT, || serves(&seats))
                .map_err(|why| context(format!("ok-to-stop approved host {host}, but {why}")))?;
            *counts.entry(format!("(approved stops during {fault:?})")).or_default() += 1;
        }
        machine::heal_links();
        if let Some(host) = approved.filter(|_| round < ROUNDS) {
            seats[host - 1].start(&[]);
        }
    }
    seats.iter_mut().for_each(Seat::wipe);
    Ok(())
}

impl Fault {
    /// The first host is the bridge. The link between the next two is always affected.
    fn cuts(self, hosts: &[HostId], random: &mut SmallRng) -> Cuts {
        let mut cuts = Cuts::from([(hosts[1], hosts[2])]);
        if let Fault::Bridge = self {
            let (left, right) = hosts[1..].split_at(random.random_range(1..hosts.len() - 1));
            cuts = left.iter().flat_map(|one| right.iter().map(|other| (*one, *other))).collect();
        } else {
            for (nth, one) in hosts.iter().enumerate() {
                let others = hosts[nth + 1..].iter().filter(|_| random.random_bool(0.25));
                cuts.extend(others.map(|other| (*one, *other)));
            }
        }
        if !matches!(self, Fault::OneWay) {
            cuts.extend(cuts.clone().into_iter().map(|(from, to)| (to, from)));
        }
        cuts
    }
}

fn id(seat: &Seat) -> Result<NodeId, String> {
    Ok(seat.node().ok_or("a node is down")?.id())
}

fn client(seat: &Seat) -> Result<Client, String> {
    seat.node().ok_or("a node is down")?.client().map_err(|error| error.to_string())
}

/// The answer of the node at `asked`, or why it gave none.
fn approves(asked: &Seat, node: NodeId) -> Result<Result<(), String>, String> {
    match client(asked)?.require_ok_to_stop(node, CallOptions::default()).wait() {
        Err(error) if error.kind() != Kind::Unavailable => Err(error.to_string()),
        answer => Ok(answer.map_err(|error| error.to_string())),
    }
}

/// Asks random nodes about each host in turn. If a node has all its links, some other must be approved.
fn find_approved(
    seats: &[Seat],
    hosts: &[HostId],
    cuts: &Cuts,
    random: &mut SmallRng,
) -> Result<Option<HostId>, String> {
    let has_all_links = |host: &HostId| cuts.iter().all(|(from, to)| from != host && to != host);
    let deadline = machine::elapsed() + LIMIT;
    loop {
        let mut refusals = Vec::new();
        for host in hosts {
            match approves(seats.choose(random).unwrap(), id(&seats[host - 1])?)? {
                Ok(()) => return Ok(Some(*host)),
                Err(why) => refusals.push(why),
            }
        }
        if !hosts.iter().any(has_all_links) {
            return Ok(None);
        }
        if machine::elapsed() > deadline {
            return Err(format!("ok-to-stop approves no node: {refusals:?}"));
        }
        thread::sleep(PROBE);
    }
}

fn stop(seat: &mut Seat, random: &mut SmallRng) -> Result<(), String> {
    match random.random_range(0..3) {
        0 => seat.cut_power(false),
        1 => seat.kill(),
        _ => {
            seat.close();
            wait(RECOVERY, || seat.is_down().then_some(()).ok_or("a node does not end".into()))?;
            seat.kill();
        }
    }
    Ok(())
}

/// Whether each partition and the metadata group commit a change through some remaining node.
fn serves(seats: &[Seat]) -> Result<(), String> {
    let options = || CallOptions { timeout: Some(PROBE), ..CallOptions::default() };
    let clients: Vec<_> = seats.iter().filter_map(|seat| client(seat).ok()).collect();
    for wanted in 0..PARTITIONS.into() {
        let mut keys = (0..).map(|nth| Bytes::from(format!("stopped {nth}")));
        let key = keys.find(|key| partition(key) == wanted).unwrap();
        if !clients.iter().any(|it| it.increment(key.clone(), 1, options()).wait().is_ok()) {
            return Err(format!("partition {wanted} serves through no node"));
        }
    }
    let changes = |client: &Client| {
        let mut unchanged = Rescale::default();
        unchanged.replication_factor = Some(3);
        client.rescale(unchanged, options()).wait().is_ok()
    };
    clients.iter().any(changes).then_some(()).ok_or("the metadata cannot change".into())
}
