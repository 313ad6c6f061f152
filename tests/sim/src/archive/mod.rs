//! `--archive`: generations of a service's instances stop or are lost, and the next ones return from the archive.
//!
//! - `store` is the object store and its faults. `bucket` has its objects, and `http` its connections.
//! - `service` runs the instances, each an `instance` whose processes run the `application`.
//! - `history` records what they see, and has the checks.

mod application;
mod bucket;
mod history;
mod http;
mod instance;
mod service;
mod store;

use std::collections::BTreeSet;
use std::time::Duration;

use kvcore::api::{Client, ClientOptions, ScanOptions};
use rand::RngExt;
use rand::seq::IndexedRandom;

use self::history::{Promise, WriteId};
use self::instance::{Instance, Manner};
use self::service::{DEAD_HOSTS, Service, hosts, link_store};
use self::store::Claim;
pub use self::store::variables;
use crate::Options;
use crate::clients::scan_all;
use crate::machine::{self, HostId, Link};
use crate::nodes::address;
use crate::scenario::{RECOVERY_TIMEOUT, SeedReport, wait};

/// How often each seed replaces its instances.
const GENERATIONS: usize = 3;
/// How long the operator waits for a service that may need one.
const OPERATOR_DELAY: Duration = Duration::from_secs(15);
/// Long enough for the successors to recover and write meanwhile.
const LONG_LINGER: Duration = Duration::from_secs(20);
/// How long successors have to join a running cluster.
const JOIN_TIME: Duration = Duration::from_secs(10);
/// The time for calls that were in flight at a drain to end.
const LAST_CALLS: Duration = Duration::from_secs(3);

type Outcome<T = ()> = Result<T, String>;
type Event = (&'static str, fn(&mut Service) -> Outcome<Ending>);

/// With their weights.
const EVENTS: [(Event, u32); 8] = [
    (("stop and replacement", replace), 2),
    (("stop and start on the same disks", restart), 3),
    (("successors that list the old instances", overlap_listed), 2),
    (("successors that join first, over slow links", blue_green), 4),
    (("successors that do not list them", overlap_unlisted), 6),
    (("successors beside drained instances without the store", overlap_unaware), 2),
    (("loss of all disks", lose_disks), 2),
    (("pause of all instances", pause_all), 1),
];

const DEAD_ADDRESS: &str = "dead address in join";
const SOME_DISKS: &str = "only some disks kept";
const CLEAN_STOP: &str = "(clean stop despite faults)";
const UNCLEAN_STOP: &str = "(stop without success)";
const FINAL_RETURN: &str = "(return from a final record)";
const LOSSY_RETURN: &str = "(return that lost writes)";
const LATE_WRITE: &str = "(write after the last drain)";
const LATE_READ: &str = "(old instance reading beside a successor)";
const KEPT_LOCK: &str = "(lock held at a return from a final record)";
const STRANDED: &str = "(return of successors that had joined the stopped cluster)";
const LAG: &str = "(loss checked against a reported lag)";

/// The names of everything that a long run must have counted.
pub fn names() -> Vec<String> {
    let events = EVENTS.iter().map(|((name, _), _)| *name);
    let faults =
        [service::KILL, service::KILL_ALL, service::PAUSE, service::CUT, DEAD_ADDRESS, SOME_DISKS];
    let outcomes = [
        CLEAN_STOP,
        UNCLEAN_STOP,
        FINAL_RETURN,
        LOSSY_RETURN,
        LATE_WRITE,
        LATE_READ,
        KEPT_LOCK,
        STRANDED,
        LAG,
    ];
    events.chain(faults).chain(outcomes).map(String::from).chain(store::names()).collect()
}

/// What has become of the old generation's data.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    /// Every instance has reported success, or every disk was kept.
    Saved,
    /// Writes may be lost, unless a final record was written after all.
    Unsaved,
    /// The same, and without a final record the successors may wait for an operator.
    MayBlock,
}

/// Runs the scenario of one seed.
pub fn run(seed: u64, options: &Options, report: &mut SeedReport) -> Outcome {
    let mut service = Service::new(seed, !options.quiet);
    let outcome = run_generations(&mut service);
    report.operations = service.history.lock().unwrap().writes().count();
    report.faults = service.counts;
    report.faults.append(&mut service.store.state().counts);
    outcome
}

fn run_generations(service: &mut Service) -> Outcome {
    let create = || {
        let created = kvcore::api::create_archive(store::location().into(), service::NAME);
        created.wait().map(drop).map_err(|error| error.to_string())
    };
    wait(RECOVERY_TIMEOUT, create)?;
    let first = service.unused_hosts();
    service.start(&first, &[]);
    await_return(service)?;
    let mut events = Vec::new();
    for _ in 0..GENERATIONS {
        let ((name, event), _) =
            *EVENTS.choose_weighted(&mut service.random, |(_, weight)| *weight).unwrap();
        tracing::info!("next event: {name}");
        events.push((name, machine::elapsed().as_secs()));
        service.count(name);
        run_event(service, event).map_err(|reason| format!("{events:?}: {reason}"))?;
    }
    Ok(())
}

fn run_event(service: &mut Service, event: fn(&mut Service) -> Outcome<Ending>) -> Outcome {
    service.old.clear();
    service.store.state().begin_event();
    service.begin_faults();
    let work = service.draw(0.5..5.0);
    service.run_for(work);
    let ending = event(service)?;
    let with_faults = service.draw_up_to(&[10.0, 40.0]);
    service.serves_within(with_faults);
    service.end_faults();

    let first_claim = |service: &Service| service.store.state().claims.first().copied();
    if ending == Ending::MayBlock
        && !service.serves_within(OPERATOR_DELAY)
        && first_claim(service).is_none()
    {
        service.count("(replacement by an operator)");
        lose_disks(service)?;
    }
    await_return(service)?;

    let claim = first_claim(service);
    let promise = match claim {
        Some(claim) if ending != Ending::Saved && !claim.follows_final_record => {
            Promise::UpToLag { claimed: claim.at }
        }
        _ => Promise::Everything,
    };
    if let Some(claim) = claim {
        count_coverage(service, claim);
    }
    check(service, promise)
}

fn await_return(service: &mut Service) -> Outcome {
    let serves = service.serves_within(RECOVERY_TIMEOUT);
    let restarts: usize = service.current.iter().map(|instance| instance.exits.len()).sum();
    *service.counts.entry("(restart of a process)".into()).or_default() += restarts as u64;
    if serves {
        return Ok(());
    }
    let exits = service.current.iter().map(|instance| (instance.host, instance.exits.last()));
    Err(format!("the service does not return; the last exits: {:?}", Vec::from_iter(exits)))
}

fn check(service: &mut Service, promise: Promise) -> Outcome {
    let endpoints = Vec::from_iter(hosts(&service.current).into_iter().map(address)).join(",");
    let scan = || {
        let client = Client::connect(&endpoints, ClientOptions::default()).wait()?;
        let prefix = Some(WriteId::PREFIX.into());
        scan_all(&client, ScanOptions { prefix, ..ScanOptions::default() })
    };
    let scanned = machine::elapsed();
    let mut found = BTreeSet::new();
    wait(RECOVERY_TIMEOUT, || {
        let pairs = scan().map_err(|error| format!("the keys cannot be read: {error}"))?;
        found.extend(pairs.iter().map(|pair| String::from_utf8_lossy(&pair.key).into_owned()));
        Ok(())
    })?;
    let mut history = service.history.lock().unwrap();
    let lost_before = history.lost.len();
    history.check(promise, &found, scanned).map_err(|reason| format!("{promise:?}: {reason}"))?;
    let has_lost = history.lost.len() > lost_before;
    drop(history);
    if has_lost {
        service.count(LOSSY_RETURN);
    }
    Ok(())
}

/// Counts the situations in which the checks of a takeover can fail at all.
fn count_coverage(service: &mut Service, claim: Claim) {
    let history = service.history.lock().unwrap();
    let ended = || history.processes.iter().filter(|process| process.has_ended);
    let running = history.processes.iter().filter(|process| !process.has_ended);
    let served = running.filter_map(|process| Some(process.writes.first()?.acknowledged)).min();
    let last_drain = ended().filter_map(|process| process.drained).max();
    let last_write = ended().filter_map(|process| Some(process.writes.last()?.invoked)).max();
    let last_read = ended().map(|process| process.last_read).max();
    let is_held = history.grants.iter().any(|grant| (grant.from..grant.until).contains(&claim.at));
    let has_lag = history.archived.iter().any(|report| report.reported < claim.at);
    drop(history);

    let is_stranded = served.is_some_and(|served| served < claim.at);
    let is_final = claim.follows_final_record;
    let is_clean = service.old.iter().all(Instance::is_saved);
    for (name, has_happened) in [
        (FINAL_RETURN, is_final),
        (LATE_WRITE, is_clean && last_drain.is_some() && last_write > last_drain),
        (LATE_READ, is_final && last_read > served),
        (KEPT_LOCK, is_final && is_held),
        (STRANDED, is_final && is_stranded),
        (LAG, !is_final && has_lag),
    ] {
        if has_happened {
            service.count(name);
        }
    }
}

/// Waits until the old instances have ended. Returns whether all have reported success.
fn await_stop(service: &mut Service) -> Outcome<bool> {
    let has_ended = |service: &Service| service.old.iter().all(Instance::has_ended);
    if !service.run_until(RECOVERY_TIMEOUT, has_ended) {
        return Err("an instance does not exit".into());
    }
    let is_clean = service.old.iter().all(Instance::is_saved);
    match (is_clean, service.is_disturbed) {
        (true, true) => service.count(CLEAN_STOP),
        (true, false) => service.count("(clean stop without faults)"),
        (false, true) => service.count(UNCLEAN_STOP),
        (false, false) => return Err("a stop without faults has not reported success".into()),
    }
    Ok(is_clean)
}

/// Waits for the stop. The successors' `join` lists `others`, which are dead afterwards.
fn ending_with(service: &mut Service, others: &[HostId]) -> Outcome<Ending> {
    Ok(match await_stop(service)? {
        true => Ending::Saved,
        false if others.is_empty() => Ending::Unsaved,
        false => Ending::MayBlock,
    })
}

/// Sometimes a host whose instance will never start.
fn dead_hosts(service: &mut Service) -> Vec<HostId> {
    if !service.random.random_bool(0.3) {
        return Vec::new();
    }
    service.count(DEAD_ADDRESS);
    Vec::from_iter(DEAD_HOSTS.choose(&mut service.random).copied())
}

fn replace(service: &mut Service) -> Outcome<Ending> {
    let successors = service.unused_hosts();
    let dead = dead_hosts(service);
    service.stop();
    let ending = ending_with(service, &dead)?;
    service.start(&successors, &dead);
    Ok(ending)
}

/// Only a clean stop lets the service return on some of its disks.
fn restart(service: &mut Service) -> Outcome<Ending> {
    let hosts = hosts(&service.current);
    service.stop();
    if await_stop(service)? && service.size > 1 && service.random.random_bool(0.7) {
        service.count(SOME_DISKS);
        let deleted = service.random.random_range(1..service.size);
        hosts.sample(&mut service.random, deleted).for_each(|host| machine::wipe(*host));
    }
    service.start(&hosts, &[]);
    Ok(Ending::Saved)
}

/// The successors join the old cluster if they are in time, and otherwise recover.
fn overlap_listed(service: &mut Service) -> Outcome<Ending> {
    let old = hosts(&service.current);
    overlap(service, &old)
}

/// The old instances stop when their successors serve. The slow links stand for data that takes long to copy.
fn blue_green(service: &mut Service) -> Outcome<Ending> {
    let old = hosts(&service.current);
    let successors = service.unused_hosts();
    service.start(&successors, &old);
    service.serves_within(JOIN_TIME);
    let delay = service.draw(0.02..0.4);
    let set_links = |link: Link| {
        for (one, other) in
            old.iter().flat_map(|one| successors.iter().map(move |other| (one, other)))
        {
            machine::link(*one, *other, link.clone());
            machine::link(*other, *one, link.clone());
        }
    };
    set_links(Link { delay: delay..delay + delay / 10, lost: 0 });
    service.is_disturbed = true;
    let joined = service.current.split_off(old.len());
    service.stop();
    service.current = joined;
    let ending = ending_with(service, &old);
    set_links(Link::default());
    ending
}

fn overlap_unlisted(service: &mut Service) -> Outcome<Ending> {
    let dead = dead_hosts(service);
    overlap(service, &dead)
}

fn overlap(service: &mut Service, others: &[HostId]) -> Outcome<Ending> {
    let successors = service.unused_hosts();
    service.stop();
    let delay = service.draw_up_to(&[0.5, 5.0]);
    service.run_for(delay);
    service.start(&successors, others);
    ending_with(service, others)
}

/// The old instances keep reading after their drain, and cannot learn of their successors. Only their lease stops them.
/// They do not write, because a write that waits for the store would hold up the reads too.
fn overlap_unaware(service: &mut Service) -> Outcome<Ending> {
    let successors = service.unused_hosts();
    let old = hosts(&service.current);
    service.stop_with(Some(Manner::DrainAndRead { linger: LONG_LINGER }));
    service.run_until(RECOVERY_TIMEOUT, |service| {
        service.old.iter().all(|instance| instance.has_drained() || instance.has_ended())
    });
    service.run_for(LAST_CALLS);
    old.iter().for_each(|host| link_store(*host, Link::cut));
    service.start(&successors, &[]);
    let ending = ending_with(service, &[]);
    old.iter().for_each(|host| link_store(*host, Link::default));
    ending
}

fn lose_disks(service: &mut Service) -> Outcome<Ending> {
    let same_addresses = service.random.random();
    let successors = if same_addresses { hosts(&service.current) } else { service.unused_hosts() };
    service.destroy();
    service.start(&successors, &[]);
    Ok(Ending::Unsaved)
}

/// The old cluster wakes up beside its successor, and must not disturb it.
fn pause_all(service: &mut Service) -> Outcome<Ending> {
    let successors = service.unused_hosts();
    let paused = hosts(&service.current);
    paused.iter().for_each(|host| machine::pause(*host));
    service.old = std::mem::take(&mut service.current);
    service.start(&successors, &[]);
    if !service.serves_within(RECOVERY_TIMEOUT / 2) {
        service.end_faults();
        await_return(service)?;
    }
    paused.iter().for_each(|host| machine::resume(*host));
    let awake = service.draw(1.0..6.0);
    service.run_for(awake);
    service.old.iter_mut().for_each(Instance::kill);
    Ok(Ending::Unsaved)
}
