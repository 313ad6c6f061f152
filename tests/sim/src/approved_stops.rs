//! Stops nodes that `ok-to-stop` approves while links are down, and checks that every group still serves.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use kvcore::api::{CallOptions, Client, Kind, NodeId, Rescale};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::clients::with_timeout;
use crate::machine::{self, HostId, Link};
use crate::nodes::{NodeSlot, PARTITIONS, key_in};
use crate::scenario::{RECOVERY_TIMEOUT, wait, wait_healthy, wait_until};

/// How soon some node must be approved, if one may be; and how soon after a stop the groups must serve.
const LIMIT: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const ROUNDS: usize = 2;

/// The cut links, as (from, to).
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
    let mut slots: Vec<NodeSlot> = hosts.iter().map(|host| NodeSlot::new(*host, None)).collect();
    for slot in &mut slots {
        slot.bootstrap_expect = Some(size as u16);
        slot.auto = seed.is_multiple_of(3);
        slot.start(&hosts);
    }
    for round in 1..=ROUNDS {
        wait_healthy(&slots)?;
        hosts.shuffle(&mut random);
        let first = id(&slots[hosts[0] - 1])?;
        wait(RECOVERY_TIMEOUT, || approves(&slots[0], first)?)
            .map_err(|reason| format!("ok-to-stop refuses without a fault: {reason}"))?;

        let fault = *[Fault::Cut, Fault::OneWay, Fault::Bridge].choose(&mut random).unwrap();
        let cuts = fault.cuts(&hosts, &mut random);
        cuts.iter().for_each(|(from, to)| machine::link(*from, *to, Link::cut()));
        tracing::info!(?fault, ?cuts, "links are cut before a stop");
        // Half of the checks come before the nodes have noticed, and half after they have begun to relay.
        if random.random_bool(0.5) {
            thread::sleep(Duration::from_millis(random.random_range(2000..4000)));
            if let (Fault::Bridge, Some((from, to))) = (fault, cuts.first()) {
                refuses_removal(&slots[from - 1], id(&slots[to - 1])?)?;
            }
        }
        let context = |reason| format!("{size} nodes with {cuts:?} cut: {reason}");
        let approved = find_approved(&slots, &hosts, &cuts, &mut random).map_err(context)?;
        if let Some(host) = approved {
            stop(&mut slots[host - 1], &mut random)?;
            wait(LIMIT, || serves(&slots)).map_err(|reason| {
                context(format!("ok-to-stop approved host {host}, but {reason}"))
            })?;
            *counts.entry(format!("(approved stops during {fault:?})")).or_default() += 1;
        }
        machine::heal_links();
        if let Some(host) = approved.filter(|_| round < ROUNDS) {
            slots[host - 1].start(&[]);
        }
    }
    slots.iter_mut().for_each(NodeSlot::wipe);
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

fn id(slot: &NodeSlot) -> Result<NodeId, String> {
    Ok(slot.node().ok_or("a node is down")?.id())
}

fn client(slot: &NodeSlot) -> Result<Client, String> {
    slot.node().ok_or("a node is down")?.client().map_err(|error| error.to_string())
}

/// Runs `ok-to-stop` for `node` through `via`. The inner error is a refusal; the outer one is a failed call.
fn approves(via: &NodeSlot, node: NodeId) -> Result<Result<(), String>, String> {
    match client(via)?.require_ok_to_stop(node, CallOptions::default()).wait() {
        Err(error) if error.kind() != Kind::Unavailable => Err(error.to_string()),
        result => Ok(result.map_err(|error| error.to_string())),
    }
}

/// A node that `via` reaches only through a relay is up, so it is not removed.
fn refuses_removal(via: &NodeSlot, node: NodeId) -> Result<(), String> {
    match client(via)?.remove(node, false, CallOptions::default()).wait() {
        Err(error) if error.message().contains("the node is up") => Ok(()),
        other => Err(format!("the removal of a relayed node gave {other:?}")),
    }
}

/// Queries random nodes about each host in turn. If a node has all its links, some other must be approved.
fn find_approved(
    slots: &[NodeSlot],
    hosts: &[HostId],
    cuts: &Cuts,
    random: &mut SmallRng,
) -> Result<Option<HostId>, String> {
    let has_all_links = |host: &HostId| cuts.iter().all(|(from, to)| from != host && to != host);
    let deadline = machine::elapsed() + LIMIT;
    loop {
        let mut refusals = Vec::new();
        for host in hosts {
            match approves(slots.choose(random).unwrap(), id(&slots[host - 1])?)? {
                Ok(()) => return Ok(Some(*host)),
                Err(reason) => refusals.push(reason),
            }
        }
        if !hosts.iter().any(has_all_links) {
            return Ok(None);
        }
        if machine::elapsed() > deadline {
            return Err(format!("ok-to-stop approves no node: {refusals:?}"));
        }
        thread::sleep(PROBE_TIMEOUT);
    }
}

fn stop(slot: &mut NodeSlot, random: &mut SmallRng) -> Result<(), String> {
    match random.random_range(0..3) {
        0 => slot.cut_power(false),
        1 => slot.kill(),
        _ => {
            slot.close();
            wait_until(RECOVERY_TIMEOUT, "a node did not exit", || slot.is_down())?;
            slot.kill();
        }
    }
    Ok(())
}

/// Whether each partition and the metadata group commit a change through some remaining node.
fn serves(slots: &[NodeSlot]) -> Result<(), String> {
    let options = || with_timeout(PROBE_TIMEOUT);
    let clients: Vec<_> = slots.iter().filter_map(|slot| client(slot).ok()).collect();
    for target in 0..PARTITIONS.into() {
        let key = key_in(target, "stopped");
        if !clients.iter().any(|client| client.increment(key.clone(), 1, options()).wait().is_ok())
        {
            return Err(format!("partition {target} serves through no node"));
        }
    }
    let changes = |client: &Client| {
        let mut unchanged = Rescale::default();
        unchanged.replication_factor = Some(3);
        client.rescale(unchanged, options()).wait().is_ok()
    };
    clients.iter().any(changes).then_some(()).ok_or("the metadata cannot change".into())
}
