//! Executes the moves of the partitions that this node leads, and drives its leadership transfers.
//!
//! Replacing a replica never shrinks the group: the new one is a learner until it has nearly caught
//! up, then one joint consensus change promotes it and removes the old one. A leader that is to be
//! removed transfers leadership first. Progress is always read from the group itself, so any later
//! leader can resume an interrupted move.
//!
//! Before the voters change, the move is *bound* in the metadata: it cannot be aborted until it is released.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use kvcore_raft::Voters;
use kvcore_state::metadata::{Change, Move, State};
use kvcore_state::partition::Replica;
use kvcore_state::placement;
use kvcore_types::{Error, Kind, PartitionId, ReplicaId, Result};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::leadership::{
    POLL_INTERVAL, TRANSFER_COOLDOWN, Transfers, max_latency_for_move, successors,
};
use crate::context::{ClusterView, Disk};
use crate::host::Host;
use crate::planner::moves::is_balancing;

/// The poll interval while the metadata does not change.
const PERIOD: Duration = Duration::from_millis(100);
/// The timeout of one attempt to advance a move.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a group's membership may differ from the metadata, with no move in flight, before it is repaired. The
/// local metadata may be stale.
const REPAIR_DELAY: Duration = Duration::from_secs(3);

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &Arc<ClusterView>, host: &Host, disk: &Disk) {
    let mut watch = cluster.metadata.watch();
    let mut moving = JoinSet::new();
    let mut busy = BTreeSet::new();
    let mut mismatched_since = BTreeMap::new();
    let mut transfers = Transfers::default();
    loop {
        while let Some(ended) = moving.try_join_next() {
            match ended {
                Ok(partition) => drop(busy.remove(&partition)),
                // The partition of a panicked task is unknown, so allow all to be retried.
                Err(_) => busy.clear(),
            }
        }
        let state = cluster.state();
        let led: Vec<_> = host.replicas().into_iter().filter(|r| r.group().leads()).collect();
        for replica in &led {
            let partition = replica.partition();
            let step = state.moves.get(&partition).copied();
            let Some(step) = step.or_else(|| repair(cluster, replica, &mut mismatched_since))
            else {
                continue;
            };
            if busy.insert(partition) {
                moving.spawn(execute(cluster.clone(), replica.clone(), step));
            }
        }
        transfers.step(cluster, host, disk).await;
        drop(tokio::time::timeout_at(host.pause(PERIOD).deadline(), watch.changed()).await);
    }
}

/// Returns an empty move that resets the group's membership to the metadata, if they have differed for too long.
fn repair(
    cluster: &ClusterView,
    replica: &Replica,
    mismatched_since: &mut BTreeMap<PartitionId, Instant>,
) -> Option<Move> {
    let partition = replica.partition();
    let now = replica.group().voters();
    let target_replicas = cluster.state().target_replicas(partition);
    let placed: BTreeSet<ReplicaId> = target_replicas.iter().map(|replica| replica.id).collect();
    if now.voters == placed && now.learners.is_empty() && !now.joint {
        mismatched_since.remove(&partition);
        return None;
    }
    let since = *mismatched_since.entry(partition).or_insert_with(Instant::now);
    (since.elapsed() > REPAIR_DELAY).then_some(Move { add: None, remove: None, lost: false })
}

async fn execute(cluster: Arc<ClusterView>, replica: Arc<Replica>, step: Move) -> PartitionId {
    let partition = replica.partition();
    let done = tokio::time::timeout(ATTEMPT_TIMEOUT, advance(&cluster, &replica, step)).await;
    match done {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%partition, %error, "move is blocked; will retry"),
        Err(_) => tracing::info!(%partition, "move is still in progress"),
    }
    partition
}

/// Advances a move as far as is possible now.
async fn advance(cluster: &ClusterView, replica: &Arc<Replica>, step: Move) -> Result<()> {
    let partition = replica.partition();
    let group = replica.group();
    let term = group.leads_in().ok_or_else(|| blocked("leadership was lost"))?;
    release(cluster, replica, term).await?;
    let in_flight = Some(step).filter(|step| step.add.is_some() || step.remove.is_some());
    let target_replicas = cluster.state().target_replicas(partition);
    for incoming in &target_replicas {
        let now = group.voters();
        if now.voters.contains(&incoming.id) {
            continue;
        }
        if !now.learners.contains(&incoming.id) {
            group.add_learner(incoming.id, incoming.node).await?;
        }
        // The learner of an aborted move is stopped, so it would never catch up.
        let ended = || cluster.state().moves.get(&partition).copied() != in_flight;
        wait_until(replica, || group.is_caught_up(incoming.id) || ended()).await?;
    }
    let voting: BTreeSet<ReplicaId> = target_replicas.iter().map(|replica| replica.id).collect();
    check_majority(replica, &voting).await?;
    check_repaired(cluster, partition, step)?;
    let change =
        bind_or_confirm(&cluster.state(), partition, in_flight, target_replicas, &group.voters());
    cluster.propose(&change, PROPOSE_TIMEOUT).await?;

    let leaving = !voting.contains(&replica.id());
    let mut voters = voting.clone();
    if leaving {
        voters.insert(replica.id());
    }
    // Check again, since the commit took time.
    check_majority(replica, &voting).await?;
    let now = group.voters();
    if now.voters != voters || now.joint {
        group.change_voters(&voters, false, term).await?;
    }
    wait_until(replica, || group.settled(&voters)).await?;
    let stale_learners: BTreeSet<ReplicaId> =
        group.voters().learners.difference(&voting).copied().collect();
    if !stale_learners.is_empty() {
        group.remove_learners(&stale_learners).await?;
    }
    if leaving {
        // The next leader finishes the move.
        let max_latency = max_latency_for_move(&cluster.state());
        let (mut found, _) = successors(cluster, slice::from_ref(group), max_latency).await;
        let none = || blocked("no other replica is ready to lead, or their disks are slow");
        let (_, successor) = found.pop().ok_or_else(none)?;
        replica.transfer_leadership(successor.id).await?;
        let deadline = Instant::now() + TRANSFER_COOLDOWN;
        while group.leads() && Instant::now() < deadline {
            group.changed(POLL_INTERVAL).await;
        }
        return Ok(());
    }
    if let Some(step) = in_flight {
        cluster.propose(&Change::CommitMove { partition, step }, PROPOSE_TIMEOUT).await?;
    }
    Ok(())
}

/// The metadata change that must succeed before the group's membership changes. Stale local metadata could otherwise
/// restore removed members. Once the membership is changing, only the group knows its voters, so the move is bound
/// first. If it has already begun to change, the move is bound and cannot have been released, so a confirmation
/// suffices, which does not rewrite the metadata.
fn bind_or_confirm(
    state: &State,
    partition: PartitionId,
    step: Option<Move>,
    target_replicas: Vec<placement::Replica>,
    now: &Voters,
) -> Change {
    let placed = state.table.assignment(partition).into_iter().flat_map(|p| &p.replicas);
    let placed: BTreeSet<ReplicaId> = placed.map(|replica| replica.id).collect();
    let begun = state.bound.contains_key(&partition) && (now.joint || now.voters != placed);
    match step {
        Some(step) if !begun => Change::Bind { partition, step, destined: target_replicas },
        step => Change::Confirm { partition, step, destined: target_replicas },
    }
}

/// Checks that the new voters can form a quorum. The membership change needs it from the start, and cannot be undone.
async fn check_majority(replica: &Replica, voting: &BTreeSet<ReplicaId>) -> Result<()> {
    let now = replica.group().voters();
    match (now.voters == *voting && !now.joint) || replica.group().can_change_to(voting).await {
        true => Ok(()),
        false => Err(blocked("the target or too many of the remaining replicas do not respond")),
    }
}

/// Holds back a balancing move that is not bound yet while another replica is unreachable.
fn check_repaired(cluster: &ClusterView, partition: PartitionId, step: Move) -> Result<()> {
    let state = cluster.state();
    let up = &cluster.linked() - &cluster.reporting(|report| report.closing);
    if !step.lost
        && !state.bound.contains_key(&partition)
        && is_balancing(&state, step.remove.map(|replica| replica.node))
        && state.target_replicas(partition).iter().any(|replica| !up.contains(&replica.node))
    {
        return Err(blocked("another replica is unreachable"));
    }
    Ok(())
}

/// Releases a move that an earlier leader or attempt bound without changing the membership, so it can be aborted.
/// This is safe once an entry of this term is committed: it supersedes all uncommitted entries of earlier leaders,
/// and only this leader can append in this term.
async fn release(cluster: &ClusterView, replica: &Replica, term: u64) -> Result<()> {
    let partition = replica.partition();
    let group = replica.group();
    let state = cluster.state();
    let (Some(bound), Some(placed)) =
        (state.bound.get(&partition).copied(), state.table.assignment(partition))
    else {
        return Ok(());
    };
    let placed: BTreeSet<ReplicaId> = placed.replicas.iter().map(|replica| replica.id).collect();
    if !group.settled(&placed) {
        return Ok(());
    }
    let index = group.read_index().await?;
    group.applied(index, PROPOSE_TIMEOUT).await?;
    if group.leads_in() == Some(term) && group.settled(&placed) {
        cluster.propose(&Change::Release { partition, bound }, PROPOSE_TIMEOUT).await?;
    }
    Ok(())
}

/// Waits for a condition. Fails if the replica loses leadership.
async fn wait_until(replica: &Replica, condition: impl Fn() -> bool) -> Result<()> {
    while !condition() {
        if !replica.group().leads() {
            return Err(blocked("leadership was lost"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn blocked(cause: &'static str) -> Error {
    Error::new(Kind::Unavailable, cause)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::target::tests::balanced_cluster;

    #[test]
    fn a_move_is_bound_unless_the_membership_change_has_begun() {
        let mut state = balanced_cluster(3, 1);
        let partition = PartitionId(0);
        let held = state.target_replicas(partition);
        // A pure removal: all new voters are already voters before the change.
        let step = Move { add: None, remove: held.first().copied(), lost: false };
        state.moves.insert(partition, step);
        let ids = |replicas: &[placement::Replica]| replicas.iter().map(|one| one.id).collect();
        let all = Voters { voters: ids(&held), ..Voters::default() };
        let fewer = Voters { voters: ids(&held[1..]), ..Voters::default() };
        let joint = Voters { joint: true, ..all.clone() };
        let binds = |state: &State, now: &Voters| {
            let target_replicas = state.target_replicas(partition);
            match bind_or_confirm(state, partition, Some(step), target_replicas, now) {
                Change::Bind { .. } => true,
                Change::Confirm { step: Some(change), .. } if change == step => false,
                other => panic!("{other:?}"),
            }
        };
        assert!(binds(&state, &all));
        state.bound.insert(partition, state.epoch());
        assert!(binds(&state, &all), "the local metadata may predate a release");
        assert!(!binds(&state, &fewer) && !binds(&state, &joint));
    }
}
