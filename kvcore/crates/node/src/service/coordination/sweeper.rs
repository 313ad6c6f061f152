//! Expires keys and leases, ends unused subscriptions and limits watch history in the partitions that this node leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvcore_state::partition::Replica;
use kvcore_types::coordination::LeaseStep;
use kvcore_types::expiry::LeaseId;
use kvcore_types::{PartitionId, Result};

use super::leases;
use super::requests::journal_bytes;
use crate::context::{Disk, KvService};
use crate::host::Host;

const PERIOD: Duration = Duration::from_millis(200);
/// Concurrent lease expirations per partition.
const MAX_CONCURRENT_LEASES: usize = 256;
/// Timeout per job. A job that times out keeps its progress and is restarted.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeouts for expiring overdue keys at startup, and for committing a timestamp at shutdown.
const START_TIMEOUT: Duration = Duration::from_secs(2);
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Job {
    Keys,
    Subscriptions,
    History,
    Lease(LeaseId),
}

/// Runs until it is dropped.
pub(crate) async fn run(service: &KvService) {
    let mut jobs = FuturesUnordered::new();
    let mut running = BTreeSet::new();
    let mut pause = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
    loop {
        tokio::select! {
            biased;
            () = &mut pause => {
                let timed = service.host.replicas().iter().any(|replica| replica.has_deadlines());
                pause.set(if timed { tokio::time::sleep(PERIOD) } else { service.host.pause(PERIOD) });
            }
            Some(done) = jobs.next() => {
                running.remove(&done);
                continue;
            }
        }
        service.host.expiry.suspend(service.disk.space.admit(true).is_err());
        let history = journal_bytes(&service.cluster, &service.options);
        for replica in service.host.replicas().iter() {
            let partition = replica.partition();
            let leases = MAX_CONCURRENT_LEASES
                << service.cluster.state().table.layout.limit_doublings(partition);
            let mut busy = running
                .range((partition, Job::Keys)..=(partition, Job::Lease(LeaseId(u64::MAX))))
                .count();
            for job in due(replica, leases, history) {
                if (!matches!(job, Job::Lease(_)) || busy < 2 * leases)
                    && running.insert((partition, job))
                {
                    busy += 1;
                    jobs.push(work(service, replica.clone(), job, TIMEOUT));
                }
            }
        }
    }
}

fn due(replica: &Replica, leases: usize, history: u64) -> Vec<Job> {
    // Called first, because it also records the start of a term.
    let leases = replica.overdue_leases(leases, true).into_iter().map(Job::Lease);
    let (subscriptions, polls, _) = replica.watch_counts();
    if subscriptions == 0 && !replica.has_deadlines() {
        return Vec::new();
    }
    if !(replica.group().leads() && replica.group().has_working_leader()) {
        if polls > 0 {
            replica.end_polls();
        }
        return Vec::new();
    }
    let keys = replica.expiry_is_due().then_some(Job::Keys);
    let subscriptions = replica.subscriptions_are_due().then_some(Job::Subscriptions);
    let history = replica.history_exceeds(history).then_some(Job::History);
    keys.into_iter().chain(subscriptions).chain(history).chain(leases).collect()
}

async fn work(
    service: &KvService,
    replica: Arc<Replica>,
    job: Job,
    timeout: Duration,
) -> (PartitionId, Job) {
    let work = async {
        service.disk.space.admit(true)?;
        match job {
            Job::Keys => replica.expire_keys().await,
            Job::Subscriptions => replica.end_unused_subscriptions().await,
            Job::History => {
                replica.limit_history(journal_bytes(&service.cluster, &service.options)).await
            }
            Job::Lease(lease) => leases::end(service, &replica, lease, LeaseStep::Expire).await,
        }
    };
    let done: Result<Result<()>, _> = tokio::time::timeout(timeout, work).await;
    let partition = replica.partition();
    if let Ok(Err(error)) = done {
        tracing::debug!(%partition, %error, "expiry failed; it will be retried");
    }
    (partition, job)
}

/// Expires keys and leases that became due while the node was down, so that a short-lived process never sees them.
pub(crate) async fn after_start(service: &KvService) {
    // On a fixed port, holders of leases in other processes may be about to renew.
    let reachable = service.options.listen_address().is_ok_and(|address| address.port() != 0);
    let replicas = service.host.replicas();
    let alone = replicas
        .iter()
        .filter(|replica| service.cluster.state().members.len() == 1 && replica.group().leads());
    let all: FuturesUnordered<_> = alone
        .map(|replica| async move {
            if replica.catch_up().await.is_ok() && replica.has_deadlines() {
                let jobs = replica
                    .overdue_leases(MAX_CONCURRENT_LEASES, reachable)
                    .into_iter()
                    .map(Job::Lease)
                    .chain([Job::Keys]);
                let jobs: FuturesUnordered<_> =
                    jobs.map(|job| work(service, replica.clone(), job, START_TIMEOUT)).collect();
                jobs.count().await;
            }
        })
        .collect();
    drop(tokio::time::timeout(START_TIMEOUT, all.count()).await);
}

/// Ends the waiting watch polls, so that their clients find the next leader. Leaders with TTLs or leases then commit a
/// timestamp, because the time elapsed since their last one would be lost in a reboot.
pub(crate) async fn before_stop(host: &Host, disk: &Disk) {
    host.replicas().iter().for_each(|replica| replica.end_polls());
    if disk.space.admit(true).is_ok() {
        let mut replicas = host.replicas();
        replicas.retain(|replica| replica.has_deadlines() && replica.group().leads());
        let ticks: FuturesUnordered<_> = replicas.iter().map(|replica| replica.tick()).collect();
        drop(tokio::time::timeout(STOP_TIMEOUT, ticks.count()).await);
    }
}
