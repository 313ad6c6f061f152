//! The scenario of one seed, from cluster bootstrap to the final checks.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use cluster::{Call, Operation};
use kvcore::api::{CallOptions, Client};
use serde::{Deserialize, Serialize};

use crate::Options;
use crate::backups::{self, Backups};
use crate::clients::{Callers, Seen, connect, keys, number};
use crate::coordination::Coordination;
use crate::faults::Trouble;
use crate::groups::Groups;
use crate::machine::{self, HostId};
use crate::nodes::{LOCAL_READS, PARTITIONS, Seat, address};
use crate::retries::Retries;
use crate::scaling::{Batches, Scaling};
use crate::transactions::{self, Transactions};
use crate::{approved_stops, checks, deploys, local_reads, partial, sustained};

/// For how long there is trouble.
const TROUBLE: Duration = Duration::from_secs(30);
/// How long it may take, when nothing is wrong any more, until all is as it should be.
pub const RECOVERY: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(100);
const CALLERS: u64 = 6;
/// Hosts that there may be nodes on: by default, and at most.
pub const HOSTS: usize = 7;
pub const MOST_HOSTS: usize = 30;

/// What one seed came to.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Told {
    /// A hash of all that happened.
    pub trace: String,
    pub simulated: Duration,
    pub operations: usize,
    /// Replicas that were compared.
    pub compared: usize,
    /// Replicas that the map says should be where they are.
    pub identified: usize,
    pub faults: BTreeMap<String, u64>,
    /// The operations of the transaction workloads, by outcome.
    pub transactions: BTreeMap<String, u64>,
    /// What the coordination workloads did.
    pub coordination: BTreeMap<String, u64>,
    /// What the workloads for key groups and queues did.
    pub groups: BTreeMap<String, u64>,
    /// Backups by outcome, and restores.
    pub backups: BTreeMap<String, u64>,
    /// What was wrong.
    pub violation: Option<String>,
}

/// Tells the story of that seed.
pub fn tell(seed: u64, options: &Options) -> Told {
    machine::begin(seed, backups::HOST + 1);
    if options.steps.is_some() {
        machine::keep_steps();
    }
    LOCAL_READS.store(options.local_reads, Ordering::Relaxed);
    let mut told = Told::default();
    let run = if options.deploys { deploys::run } else { run };
    told.violation = run(seed, options, &mut told).err();
    told.simulated = machine::elapsed();
    told.trace = format!("{:016x}", machine::trace());
    told
}

fn run(seed: u64, options: &Options, told: &mut Told) -> Result<(), String> {
    if !options.quiet && options.local_reads {
        local_reads::check(seed, &mut told.faults)?;
    } else if !options.quiet {
        sustained::check(seed)?;
        approved_stops::check(seed, &mut told.faults)?;
    }
    let mut seats: Vec<Seat> = (1..=options.hosts)
        .map(|host| Seat::new(host, options.mixed_timeouts.then_some(seed)))
        .collect();
    let hosts: Vec<HostId> = seats.iter().map(Seat::host).collect();
    for seat in &mut seats[..3] {
        seat.bootstrap_expect = Some(3);
        seat.start(&hosts[..3]);
    }
    wait(RECOVERY, || seats[0].node().map(drop).ok_or_else(|| "nothing is founded".into()))?;
    let endpoints: Vec<String> = hosts.iter().map(|host| address(*host)).collect();
    let client = connect(&endpoints.join(","));
    wait(RECOVERY, || whole(&seats, &client))?;

    let scaling = Scaling::of(seed, options.hosts);
    wait(RECOVERY, || scaling.configure(&client))?;
    let groups = Groups::start(&endpoints, &seats, seed, scaling)?;
    let batches = Batches::start(&endpoints, seed);
    let retries = Retries::start(&endpoints);
    let mut coordination = Coordination::start(&endpoints, &seats, seed);
    let callers = Callers::start(CALLERS, &endpoints, seed, scaling);
    let mut transactions = Transactions::new(&endpoints, seed);
    transactions.start();
    let mut backups =
        Backups::start(&seats, client.clone(), transactions.bank(), seed, !options.quiet);
    if options.hosts > HOSTS {
        seats[3..options.hosts - 2].iter_mut().for_each(|seat| seat.start(&hosts[..3]));
    }
    let mut trouble = Trouble::new(seed, client.clone(), scaling);
    match options.quiet {
        true => thread::sleep(TROUBLE),
        false => {
            trouble.make(&mut seats, TROUBLE);
            backups.kill_one(&mut seats);
        }
    }
    trouble.end(&mut seats);
    transactions.stop();
    backups.stop();
    groups.stop();
    told.faults.extend(trouble.counts.clone());
    let recovered = wait(RECOVERY, || {
        trouble.end(&mut seats);
        whole(&seats, &client)
    });
    // Before the checks of progress: a backup may pause writes for longer than they allow.
    let backed_up = backups.join();
    let recovered = recovered.and_then(|()| {
        transactions.check_locks(&seats, &client)?;
        if options.quiet {
            return transactions.progressed();
        }
        transactions.start();
        partial::check(seed, &seats, partial::LIMIT * if options.mixed_timeouts { 3 } else { 1 })?;
        // A leave that was requested earlier may complete only now.
        wait(RECOVERY, || {
            trouble.end(&mut seats);
            whole(&seats, &client)
        })?;
        wait(transactions::LIMIT, || transactions.progressed())
    });
    let recovered = recovered.and_then(|()| backups.check_after_healing());
    let recovered = recovered.and_then(|()| coordination.await_progress());
    transactions.stop();
    coordination.stop();
    callers.stop();
    batches.stop();
    retries.stop();
    let recovered = recovered.and_then(|()| transactions.check_locks(&seats, &client));
    transactions.join();
    told.transactions = transactions.counts();
    told.backups = backups.counts();
    let mut seen = callers.end();
    told.operations = seen.len() + (batches.end()? + retries.end()?) as usize;
    trouble.complaint.map_or(Ok(()), Err)?;
    // What was seen says more than that something is still amiss.
    checks::linearizable(&seen)?;
    backed_up?;
    recovered?;

    let coordinated = coordination.check(&client);
    told.coordination = coordination.counts();
    coordinated?;
    transactions.check(&client)?;
    told.groups = groups.check(&client)?;
    let last = look_again(&client, &mut seen)?;
    checks::linearizable(&seen)?;
    let layout =
        client.scaling(CallOptions::default()).wait().map_err(|error| error.to_string())?;
    let split = |root: usize| layout.partitions.iter().all(|it| usize::from(it.partition) != root);
    checks::once(&seen, &last, scaling.keeps_plain, &split)?;
    *told.faults.entry("(completed splits)".into()).or_default() +=
        (layout.partitions.len() - usize::from(PARTITIONS)) as u64;
    // Only in some seeds, because waiting for views to expire prolongs the run.
    if seed % 8 == 1 {
        backups::check_views_released(&seats)?;
    }
    let members: Vec<HostId> = seats.iter().filter(|seat| seat.taken).map(Seat::host).collect();
    seats.iter().filter(|seat| seat.taken).for_each(Seat::close);
    wait(RECOVERY, || match seats.iter().all(Seat::is_down) {
        true => Ok(()),
        false => Err("a node does not end".into()),
    })?;
    told.identified = checks::identities(&members)?;
    told.compared = checks::identical(&members)?;
    let highest = last.iter().max().unwrap() + 1;
    backups.check_restore(seed.is_multiple_of(2), highest)?;
    told.backups = backups.counts();
    Ok(())
}

/// Waits until something is so.
pub fn wait(timeout: Duration, mut look: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let end = machine::elapsed() + timeout;
    loop {
        match look() {
            Ok(()) => return Ok(()),
            Err(why) if machine::elapsed() > end => {
                return Err(format!("after {timeout:?}: {why}"));
            }
            Err(_) => thread::sleep(LOOK),
        }
    }
}

/// Whether a node serves, and sees every partition led and fully replicated.
pub fn at_rest(seat: &Seat) -> Result<(), String> {
    let node = seat.node().ok_or_else(|| format!("the node on host {} is not up", seat.host()))?;
    let status = node.status().wait().map_err(|error| error.to_string())?;
    let busy = status.leaderless + status.lagging + status.moves + status.under_replicated;
    if busy + status.joint + status.learners + status.damaged > 0 || status.full {
        return Err(format!("{status:?}"));
    }
    Ok(())
}

/// Whether all nodes serve, all partitions are led and fully replicated, and nothing is under way.
pub fn whole(seats: &[Seat], client: &Client) -> Result<(), String> {
    seats.iter().filter(|seat| seat.taken).try_for_each(at_rest)?;
    let scaling =
        client.scaling(CallOptions::default()).wait().map_err(|error| error.to_string())?;
    let copies = usize::from(scaling.settings.replication_factor);
    if !scaling.splits.is_empty() || scaling.partitions.iter().any(|it| it.nodes.len() > copies) {
        return Err(format!("{scaling:?}"));
    }
    checks::even(&client.ring().wait().map_err(|error| error.to_string())?)?;
    let members = client.members().wait().map_err(|error| error.to_string())?;
    match members.iter().filter(|member| member.state == "up").count() {
        up if up == seats.iter().filter(|seat| seat.taken).count() => Ok(()),
        _ => Err(format!("{members:?}")),
    }
}

/// Reads all that was ever written: an acknowledged write is there for good. What each partition counts in the end.
pub fn look_again(client: &Client, seen: &mut Vec<Seen>) -> Result<Vec<u64>, String> {
    let mut rounds: Vec<u64> = seen.iter().map(|one| one.round).collect();
    rounds.dedup();
    rounds.sort_unstable();
    rounds.dedup();
    let lost = |error: kvcore::api::Error| format!("a read when nothing is wrong: {error}");
    for round in rounds {
        for (partition, names) in keys(round).into_iter().enumerate() {
            for (key, name) in names.into_iter().enumerate() {
                let invoked = machine::elapsed();
                let found = client.get(name, CallOptions::default()).wait().map_err(lost)?;
                let call = Call::Get(key, found.map_or(0, |entry| number(&entry.value)));
                let operation = Operation { call, invoked, returned: Some(machine::elapsed()) };
                seen.push(Seen { round, partition, operation, revision: None });
            }
        }
    }
    let mut last = Vec::new();
    for partition in 0..usize::from(PARTITIONS) {
        let name = keys(u64::MAX)[partition][0].clone();
        let put = client.put(name, "0".into(), CallOptions::default()).wait();
        last.push(put.map_err(lost)? - 1);
    }
    Ok(last)
}
