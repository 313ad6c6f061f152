//! The scenario of one seed, from cluster bootstrap to the final checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use cluster::{Call, Operation};
use kvcore::api::{CallOptions, Client};
use serde::{Deserialize, Serialize};

use crate::Options;
use crate::backups::{self, Backups};
use crate::caches::{self, Caches};
use crate::clients::{Callers, HistoryEntry, connect, keys, number};
use crate::coordination::Coordination;
use crate::faults::FaultInjector;
use crate::groups::Groups;
use crate::machine::{self, HostId};
use crate::nodes::{LOCAL_READS, NodeSlot, PARTITIONS, address, occupied_hosts};
use crate::retries::Retries;
use crate::scaling::{Batches, Scaling};
use crate::transactions::{self, Transactions};
use crate::{approved_stops, archive, checks, deploys, local_reads, partial, sustained};

const FAULT_PERIOD: Duration = Duration::from_secs(30);
/// How long the cluster may take to become healthy after all faults are repaired.
pub const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CALLERS: u64 = 6;
/// The default and the maximum number of hosts that may run nodes.
pub const HOSTS: usize = 7;
pub const MAX_HOSTS: usize = 30;

/// The result of one seed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SeedReport {
    /// A hash of all simulated events.
    pub trace: String,
    pub simulated: Duration,
    pub operations: usize,
    /// Replicas that were compared.
    pub compared: usize,
    /// Replicas whose ids match the cluster metadata.
    pub identified: usize,
    pub faults: BTreeMap<String, u64>,
    /// The operations of the transaction workloads, by outcome.
    pub transactions: BTreeMap<String, u64>,
    /// Counts of the coordination workloads.
    pub coordination: BTreeMap<String, u64>,
    /// Counts of the key group and queue workloads.
    pub groups: BTreeMap<String, u64>,
    /// Backups by outcome, and restores.
    pub backups: BTreeMap<String, u64>,
    /// The first failed check.
    pub violation: Option<String>,
}

/// Starts the simulation and runs the scenario of one seed.
pub fn run_seed(seed: u64, options: &Options) -> SeedReport {
    machine::begin(seed, backups::HOST + 1);
    // The scenario also calls the clients inside nodes, whose deadlines are on their own hosts' clocks.
    #[cfg(feature = "machine")]
    kvcore::api::CALLER_MAY_POLL.get_or_init(|| || machine::current_host() != 0);
    if options.steps.is_some() {
        machine::record_steps();
    }
    LOCAL_READS.store(options.local_reads, Ordering::Relaxed);
    let mut report = SeedReport::default();
    let run = match options {
        Options { archive: true, .. } => archive::run,
        Options { deploys: true, .. } => deploys::run,
        _ => run,
    };
    report.violation = run(seed, options, &mut report).err();
    report.simulated = machine::elapsed();
    report.trace = format!("{:016x}", machine::trace());
    report
}

fn run(seed: u64, options: &Options, report: &mut SeedReport) -> Result<(), String> {
    if !options.quiet && options.local_reads {
        local_reads::check(seed, &mut report.faults)?;
        caches::targeted::check(seed, &mut report.faults)?;
    } else if !options.quiet {
        sustained::check(seed)?;
        approved_stops::check(seed, &mut report.faults)?;
    }
    let mut slots: Vec<NodeSlot> = (1..=options.hosts)
        .map(|host| NodeSlot::new(host, options.mixed_timeouts.then_some(seed)))
        .collect();
    let mut caches = options.local_reads.then(|| Caches::new(seed, false));
    let hosts: Vec<HostId> = slots.iter().map(NodeSlot::host).collect();
    for slot in &mut slots[..3] {
        slot.bootstrap_expect = Some(3);
        slot.start(&hosts[..3]);
    }
    wait_until(RECOVERY_TIMEOUT, "the cluster did not bootstrap", || slots[0].node().is_some())?;
    let endpoints: Vec<String> = hosts.iter().map(|host| address(*host)).collect();
    let client = connect(&endpoints.join(","));
    wait(RECOVERY_TIMEOUT, || cluster_healthy(&slots, &client))?;

    let scaling = Scaling::of(seed, options.hosts);
    wait(RECOVERY_TIMEOUT, || scaling.configure(&client))?;
    let groups = Groups::start(&endpoints, &slots, seed, scaling)?;
    caches.iter_mut().for_each(|caches| caches.start(&endpoints));
    let batches = Batches::start(&endpoints, seed);
    let retries = Retries::start(&endpoints);
    let mut coordination = Coordination::start(&endpoints, &slots, seed);
    let callers = Callers::start(CALLERS, &endpoints, seed, scaling);
    let mut transactions = Transactions::new(&endpoints, seed);
    transactions.start();
    let mut backups =
        Backups::start(&slots, client.clone(), transactions.bank(), seed, !options.quiet);
    if options.hosts > HOSTS {
        slots[3..options.hosts - 2].iter_mut().for_each(|slot| slot.start(&hosts[..3]));
    }
    let mut injector = FaultInjector::new(seed, client.clone(), scaling);
    match options.quiet {
        true => thread::sleep(FAULT_PERIOD),
        false => {
            injector.run(&mut slots, FAULT_PERIOD);
            backups.kill_one(&mut slots);
        }
    }
    injector.heal(&mut slots);
    transactions.stop();
    backups.stop();
    groups.stop();
    report.faults.extend(injector.counts.clone());
    let recovered = wait(RECOVERY_TIMEOUT, || {
        injector.heal(&mut slots);
        cluster_healthy(&slots, &client)
    });
    // Before the checks of progress: a backup may pause writes for longer than they allow.
    let backed_up = backups.join();
    let recovered = recovered.and_then(|()| {
        transactions.check_locks(&slots, &client)?;
        if options.quiet {
            return transactions.progressed();
        }
        transactions.start();
        partial::check(seed, &slots, partial::LIMIT * if options.mixed_timeouts { 3 } else { 1 })?;
        // A leave that was requested earlier may complete only now.
        wait(RECOVERY_TIMEOUT, || {
            injector.heal(&mut slots);
            cluster_healthy(&slots, &client)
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
    caches.iter().for_each(Caches::stop);
    let recovered = recovered.and_then(|()| transactions.check_locks(&slots, &client));
    transactions.join();
    report.transactions = transactions.counts();
    report.backups = backups.counts();
    let mut history = callers.join();
    report.operations = history.len() + (batches.join()? + retries.join()?) as usize;
    injector.violation.map_or(Ok(()), Err)?;
    // A consistency violation is more informative than a failed recovery, so report it first.
    checks::linearizable(&history)?;
    caches.map_or(Ok(()), |caches| caches.join(&mut report.faults))?;
    backed_up?;
    recovered?;

    let coordinated = coordination.check(&client);
    report.coordination = coordination.counts();
    coordinated?;
    transactions.check(&client)?;
    report.groups = groups.check(&client)?;
    let last = final_reads(&client, &mut history)?;
    checks::linearizable(&history)?;
    let layout =
        client.scaling(CallOptions::default()).wait().map_err(|error| error.to_string())?;
    let split =
        |root: usize| layout.partitions.iter().all(|placed| usize::from(placed.partition) != root);
    checks::exactly_once(&history, &last, scaling.keeps_plain, &split)?;
    *report.faults.entry("(completed splits)".into()).or_default() +=
        (layout.partitions.len() - usize::from(PARTITIONS)) as u64;
    // Only in some seeds, because waiting for views to expire prolongs the run.
    if seed % 8 == 1 {
        backups::check_views_released(&slots)?;
    }
    let members = occupied_hosts(&slots);
    slots.iter().filter(|slot| slot.occupied).for_each(NodeSlot::close);
    wait_until(RECOVERY_TIMEOUT, "a node did not exit", || slots.iter().all(NodeSlot::is_down))?;
    report.identified = checks::replica_ids(&members)?;
    report.compared = checks::identical(&members)?;
    let highest = last.iter().max().unwrap() + 1;
    backups.check_restore(seed.is_multiple_of(2), highest)?;
    report.backups = backups.counts();
    Ok(())
}

/// Polls `condition` until it succeeds or the timeout expires.
pub fn wait(
    timeout: Duration,
    mut condition: impl FnMut() -> Result<(), String>,
) -> Result<(), String> {
    let end = machine::elapsed() + timeout;
    loop {
        match condition() {
            Ok(()) => return Ok(()),
            Err(reason) if machine::elapsed() > end => {
                return Err(format!("after {timeout:?}: {reason}"));
            }
            Err(_) => thread::sleep(POLL_INTERVAL),
        }
    }
}

/// Like [`wait`], for a condition with only one way to fail.
pub fn wait_until(
    timeout: Duration,
    failure: &str,
    mut condition: impl FnMut() -> bool,
) -> Result<(), String> {
    wait(timeout, || if condition() { Ok(()) } else { Err(failure.into()) })
}

/// Waits until [`node_healthy`] holds for all slots.
pub fn wait_healthy(slots: &[NodeSlot]) -> Result<(), String> {
    wait(RECOVERY_TIMEOUT, || slots.iter().try_for_each(node_healthy))
}

/// Checks that a node serves, and reports a leader and full replication for every partition.
pub fn node_healthy(slot: &NodeSlot) -> Result<(), String> {
    let node = slot.node().ok_or_else(|| format!("the node on host {} is not up", slot.host()))?;
    let status = node.status().wait().map_err(|error| error.to_string())?;
    let busy = status.leaderless + status.lagging + status.moves + status.under_replicated;
    if busy + status.joint + status.learners + status.damaged > 0 || status.full {
        return Err(format!("{status:?}"));
    }
    Ok(())
}

/// Checks that all nodes serve, all partitions have a leader and full replication, and no change is in flight.
pub fn cluster_healthy(slots: &[NodeSlot], client: &Client) -> Result<(), String> {
    slots.iter().filter(|slot| slot.occupied).try_for_each(node_healthy)?;
    let scaling =
        client.scaling(CallOptions::default()).wait().map_err(|error| error.to_string())?;
    let copies = usize::from(scaling.settings.replication_factor);
    if !scaling.splits.is_empty()
        || scaling.partitions.iter().any(|placed| placed.nodes.len() > copies)
    {
        return Err(format!("{scaling:?}"));
    }
    checks::balanced(&client.ring().wait().map_err(|error| error.to_string())?)?;
    let members = client.members().wait().map_err(|error| error.to_string())?;
    match members.iter().filter(|member| member.state == "up").count() {
        up if up == slots.iter().filter(|slot| slot.occupied).count() => Ok(()),
        _ => Err(format!("{members:?}")),
    }
}

/// Adds a final read of every key to the history, to detect lost writes. Returns each partition's last revision.
pub fn final_reads(client: &Client, history: &mut Vec<HistoryEntry>) -> Result<Vec<u64>, String> {
    let rounds: BTreeSet<u64> = history.iter().map(|entry| entry.round).collect();
    let failed = |error: kvcore::api::Error| format!("a call failed after healing: {error}");
    for round in rounds {
        for (partition, names) in keys(round).into_iter().enumerate() {
            for (key, name) in names.into_iter().enumerate() {
                let invoked = machine::elapsed();
                let found = client.get(name, CallOptions::default()).wait().map_err(failed)?;
                let call = Call::Get(key, found.map_or(0, |entry| number(&entry.value)));
                let operation = Operation { call, invoked, returned: Some(machine::elapsed()) };
                history.push(HistoryEntry { round, partition, operation, revision: None });
            }
        }
    }
    let mut last = Vec::new();
    for partition in 0..usize::from(PARTITIONS) {
        let name = keys(u64::MAX)[partition][0].clone();
        let put = client.put(name, "0".into(), CallOptions::default()).wait();
        last.push(put.map_err(failed)? - 1);
    }
    Ok(last)
}
