//! The steps of a lease that span partitions.
//!
//! Before a leader proposes a put under a lease, the lease's home partition confirms that the lease is alive and lists
//! the partition. When the lease ends, the home has each listed partition delete its keys, then deletes the lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use kvcore_rpc::convert;
use kvcore_rpc::message::executed;
use kvcore_rpc::message::lease_call::Action;
use kvcore_state::partition::{Attaching, LeaseState, Replica};
use kvcore_types::coordination::{Coordination, LeaseStep};
use kvcore_types::expiry::{Expiries, LeaseId, lease_ended};
use kvcore_types::{Consistency, Error, Kind, Outcome, PartitionId, Result};

use crate::context::{Disk, KvService};
use crate::service::kv;

/// Calls in flight for one operation.
const MAX_CONCURRENCY: usize = 64;
/// Timeout per call. An interrupted release keeps its progress.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Makes calls, and returns their results by lease, or else the first error. Leases that have ended are left out.
fn call_all(
    service: &KvService,
    calls: Vec<(LeaseId, Action)>,
) -> BoxFuture<'_, Result<BTreeMap<LeaseId, executed::Result>>> {
    let timeout = service.cluster.timers.for_network(TIMEOUT);
    let answers = stream::iter(calls).map(move |(lease, action)| {
        let operation = convert::coordinate(convert::lease_call(lease, action));
        kv::send(service, operation, timeout).map(move |answer| (lease, answer))
    });
    let all = answers.buffer_unordered(MAX_CONCURRENCY).collect::<Vec<_>>().map(|answers| {
        let mut results = BTreeMap::new();
        for (lease, answer) in answers {
            match answer {
                Ok(executed) => results.extend(executed.result.map(|result| (lease, result))),
                Err(error) if error.kind() == Kind::NotFound => {}
                Err(error) if error.kind() == Kind::StorageFull => return Err(error),
                Err(error) => {
                    let message = "a partition of the lease is unavailable";
                    return Err(Error::new(Kind::Unavailable, message).blocked().because(error));
                }
            }
        }
        Ok(results)
    });
    all.boxed()
}

/// Prepares a leader's writes under leases. The guards must be kept until their command has left the log's queue. `None`
/// if a lease has ended.
pub(in crate::service) async fn attach(
    service: &KvService,
    replica: &Replica,
    expiries: &mut Expiries,
) -> Result<Option<Vec<Attaching>>> {
    let leases: BTreeSet<LeaseId> = expiries.leases().collect();
    if leases.is_empty() {
        return Ok(Some(Vec::new()));
    }
    expiries.term = replica.term()?;
    let guards = leases.iter().map(|lease| replica.begin_attaching(*lease)).collect();
    let attach = Action::Attach(replica.partition().0.into());
    let alive = call_all(service, leases.iter().map(|lease| (*lease, attach)).collect()).await?;
    Ok((alive.len() == leases.len()).then_some(guards))
}

/// The remaining TTLs of the live leases.
pub(super) async fn remaining(
    service: &KvService,
    mut leases: BTreeSet<LeaseId>,
    wanted: Consistency,
) -> Result<BTreeMap<LeaseId, Duration>> {
    let layout = service.cluster.state().layout()?.clone();
    let mut local = BTreeMap::new();
    leases.retain(|lease| {
        let home = service
            .host
            .replica(lease.home(&layout))
            .filter(|replica| wanted == Consistency::Stale && replica.group().votes());
        let Some(home) = home else { return true };
        let deadline = home.lease_state(*lease).and_then(|state| state.deadline);
        local.extend(deadline.map(|deadline| (*lease, home.time_until(deadline))));
        false
    });
    let calls = leases.into_iter().map(|lease| (lease, Action::Describe(true))).collect();
    let times =
        call_all(service, calls).await?.into_iter().filter_map(|(lease, result)| match result {
            executed::Result::LeaseMs(ms) => Some((lease, Duration::from_millis(ms))),
            _ => None,
        });
    Ok(times.chain(local).collect())
}

async fn step(disk: &Disk, replica: &Replica, lease: LeaseId, step: LeaseStep) -> Result<Outcome> {
    disk.space.admit(true)?;
    replica.submit(Coordination::Lease(lease, step)).await?.into_result()
}

/// The deadline and the partitions of a lease that is alive, read linearizably.
async fn alive(replica: &Replica, lease: LeaseId) -> Result<(u64, BTreeSet<PartitionId>)> {
    replica.catch_up().await?;
    let state = replica.lease_state(lease);
    state.and_then(|state| Some((state.deadline?, state.partitions))).ok_or_else(lease_ended)
}

/// Serves an action other than a grant, as the leader.
pub(super) async fn serve(
    service: &KvService,
    replica: &Replica,
    lease: LeaseId,
    action: Action,
) -> Result<executed::Result> {
    match action {
        Action::Renew(_) | Action::GrantMs(_) => {
            replica.sweeper.record_renewal(lease);
            let renewed = step(&service.disk, replica, lease, LeaseStep::Renew).await?;
            return convert::required(
                convert::executed(renewed, service.cluster.state().epoch())?.result,
                "result",
            );
        }
        Action::Describe(_) => {
            let (deadline, _) = alive(replica, lease).await?;
            return Ok(executed::Result::LeaseMs(convert::millis(replica.time_until(deadline))));
        }
        Action::Attach(partition) => {
            let partition = PartitionId(partition as u16);
            if !alive(replica, lease).await?.1.contains(&partition) {
                step(&service.disk, replica, lease, LeaseStep::Attach(partition)).await?;
            }
        }
        Action::Release(_) => {
            service.disk.space.admit(true)?;
            replica.release_lease(lease).await?;
        }
        Action::Revoke(_) => end(service, replica, lease, LeaseStep::Revoke).await?,
    }
    Ok(executed::Result::Found(true))
}

/// Ends a lease at its home partition with `Revoke` or `Expire`, and deletes its keys. Safe to retry.
pub(super) async fn end(
    service: &KvService,
    replica: &Replica,
    lease: LeaseId,
    end_step: LeaseStep,
) -> Result<()> {
    let ended = |result: Result<Outcome>| match result {
        Ok(_) => Ok(false),
        Err(error) if error.kind() == Kind::NotFound => Ok(true),
        Err(error) => Err(error),
    };
    if replica.lease_state(lease).is_none_or(|state| state.deadline.is_some()) {
        if !ended(step(&service.disk, replica, lease, end_step).await)? {
            return Ok(());
        }
        service.leases_expired.fetch_add((end_step == LeaseStep::Expire).into(), Ordering::Relaxed);
    }
    if let Some(LeaseState { deadline: None, partitions, .. }) = replica.lease_state(lease) {
        let calls = partitions.iter().map(|partition| (lease, Action::Release(partition.0.into())));
        call_all(service, calls.collect()).await?;
        ended(step(&service.disk, replica, lease, LeaseStep::Forget).await)?;
    }
    Ok(())
}
