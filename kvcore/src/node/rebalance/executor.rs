//! Executes the moves of the partitions that this node leads, and drives its leadership transfers.
//!
//! Replacing a replica never shrinks the group: the new one is a learner until it has nearly caught
//! up, then one joint consensus change promotes it and removes the old one. A leader that is to be
//! removed transfers leadership first. Progress is always read from the group itself, so any later
//! leader can resume an interrupted move.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::leadership::{REST, STEP, Transfers, max_latency_for_move, successors};
use super::plan::is_balancing;
use crate::metadata::{Change, Move, State};
use crate::node::context::{ClusterView, Disk};
use crate::node::host::Host;
use crate::partition::Replica;
use crate::placement;
use crate::raft::Voters;
use crate::types::{Error, Kind, PartitionId, ReplicaId, Result};

/// How often the mover looks when nothing changes.
const PERIOD: Duration = Duration::from_millis(100);
/// How long one step of a move may take before it is looked at anew.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long one decision may take.
const DECIDE: Duration = Duration::from_secs(5);
/// How long a group's membership may differ from the map with no move under way, before it is put
/// right. The map here may be older than the change.
const SETTLE: Duration = Duration::from_secs(3);

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &Arc<ClusterView>, host: &Host, disk: &Disk) {
    let mut watch = cluster.metadata.watch();
    let mut moving = JoinSet::new();
    let mut busy = BTreeSet::new();
    let mut odd = BTreeMap::new();
    let mut transfers = Transfers::default();
    loop {
        while let Some(ended) = moving.try_join_next() {
            match ended {
                Ok(partition) => drop(busy.remove(&partition)),
                // A task that panicked does not say which partition it was; all may be tried again.
                Err(_) => busy.clear(),
            }
        }
        let state = cluster.state();
        let led: Vec<_> = host.replicas().into_iter().filter(|r| r.group().leads()).collect();
        for replica in &led {
            let partition = replica.partition();
            let step = state.moves.get(&partition).copied();
            let Some(step) = step.or_else(|| repair(cluster, replica, &mut odd)) else { continue };
            if busy.insert(partition) {
                moving.spawn(carry_out(cluster.clone(), replica.clone(), step));
            }
        }
        transfers.step(cluster, disk, &led).await;
        drop(tokio::time::timeout_at(host.pause(PERIOD).deadline(), watch.changed()).await);
    }
}

/// A step that moves nothing but makes the group's membership what the map says, if that is overdue.
fn repair(
    cluster: &ClusterView,
    replica: &Replica,
    odd: &mut BTreeMap<PartitionId, Instant>,
) -> Option<Move> {
    let (partition, now) = (replica.partition(), replica.group().voters());
    let destined = cluster.state().destined(partition);
    let placed: BTreeSet<ReplicaId> = destined.iter().map(|replica| replica.id).collect();
    if now.voters == placed && now.learners.is_empty() && !now.joint {
        odd.remove(&partition);
        return None;
    }
    let since = *odd.entry(partition).or_insert_with(Instant::now);
    (since.elapsed() > SETTLE).then_some(Move { add: None, remove: None, lost: false })
}

async fn carry_out(cluster: Arc<ClusterView>, replica: Arc<Replica>, step: Move) -> PartitionId {
    let partition = replica.partition();
    let done = tokio::time::timeout(PATIENCE, advance(&cluster, &replica, step)).await;
    match done {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%partition, %error, "move is blocked; will retry"),
        Err(_) => tracing::info!(%partition, "move is still in progress"),
    }
    partition
}

/// Goes on with a move, as far as it goes now.
async fn advance(cluster: &ClusterView, replica: &Arc<Replica>, step: Move) -> Result<()> {
    let (partition, group) = (replica.partition(), replica.group());
    let term = group.leads_in().ok_or_else(|| lost(replica))?;
    release(cluster, replica, term).await?;
    let under_way = Some(step).filter(|step| step.add.is_some() || step.remove.is_some());
    let destined = cluster.state().destined(partition);
    for coming in &destined {
        let now = group.voters();
        if now.voters.contains(&coming.id) {
            continue;
        }
        if !now.learners.contains(&coming.id) {
            group.add_learner(coming.id, coming.node).await?;
        }
        let over = || cluster.state().moves.get(&partition).copied() != under_way;
        until(replica, || group.follows_closely(coming.id) || over()).await?;
    }
    let voting: BTreeSet<ReplicaId> = destined.iter().map(|replica| replica.id).collect();
    check_majority(replica, &voting)?;
    check_repaired(cluster, partition, step)?;
    let asked = question(&cluster.state(), partition, under_way, destined, &group.voters());
    cluster.decide(&asked, DECIDE).await?;

    let leaving = !voting.contains(&replica.id());
    let mut voters = voting.clone();
    if leaving {
        voters.insert(replica.id());
    }
    // To decide took a moment.
    check_majority(replica, &voting)?;
    let now = group.voters();
    if now.voters != voters || now.joint {
        group.change_voters(&voters, false, term).await?;
    }
    until(replica, || group.settled(&voters)).await?;
    let strangers: BTreeSet<ReplicaId> =
        group.voters().learners.difference(&voting).copied().collect();
    if !strangers.is_empty() {
        group.remove_learners(&strangers).await?;
    }
    if leaving {
        // The next leader finds the move as it is and does the rest.
        let max_latency = max_latency_for_move(&cluster.state());
        let successor =
            successors(cluster, slice::from_ref(replica), max_latency).await.0.remove(&partition);
        let successor = successor.ok_or_else(|| {
            Error::new(
                Kind::Unavailable,
                "no other replica is ready to lead, or their disks are slow",
            )
            .with("partition", partition)
        })?;
        replica.hand_over(successor).await?;
        let rest = Instant::now() + REST;
        while group.leads() && Instant::now() < rest {
            group.changed(STEP).await;
        }
        return Ok(());
    }
    match under_way {
        Some(step) => {
            cluster.decide(&Change::CommitMove { partition, step }, DECIDE).await.map(drop)
        }
        None => Ok(()),
    }
}

/// What metadata is asked before a group is made to follow the map. That may be older here than what has been agreed on
/// since, and the group would go back to members that are gone. And once it follows nobody else can tell who votes, so
/// the move is bound first. Where the group has begun to, the move is bound, and cannot have been released since: then
/// it is enough that it is still in force, and the map need not be written anew.
fn question(
    state: &State,
    partition: PartitionId,
    step: Option<Move>,
    destined: Vec<placement::Replica>,
    now: &Voters,
) -> Change {
    let placed = state.table.assignment(partition).into_iter().flat_map(|p| &p.replicas);
    let placed: BTreeSet<ReplicaId> = placed.map(|replica| replica.id).collect();
    let begun = state.bound.contains_key(&partition) && (now.joint || now.voters != placed);
    match step {
        Some(step) if !begun => Change::Bind { partition, step, destined },
        step => Change::Confirm { partition, step, destined },
    }
}

/// Whether those who are to vote can be had to agree on it: they are needed for that as soon as the group has begun
/// to change, and the change could not be taken back.
fn check_majority(replica: &Replica, voting: &BTreeSet<ReplicaId>) -> Result<()> {
    let (group, partition) = (replica.group(), replica.partition());
    let now = group.voters();
    if now.voters == *voting && !now.joint {
        return Ok(());
    }
    if let Some(silent) = voting.difference(&now.voters).find(|id| !group.follows_closely(**id)) {
        return Err(Error::new(Kind::Unavailable, "the move's target replica is not responding")
            .with("partition", partition)
            .with("replica", silent));
    }
    if !group.has_majority(voting) {
        return Err(Error::new(
            Kind::Unavailable,
            "too few of the remaining replicas are responding",
        )
        .with("partition", partition));
    }
    Ok(())
}

/// Holds back a balancing move that is not bound yet while another replica is unreachable.
fn check_repaired(cluster: &ClusterView, partition: PartitionId, step: Move) -> Result<()> {
    let (state, up) = (cluster.state(), cluster.up());
    if !step.lost
        && !state.bound.contains_key(&partition)
        && is_balancing(&state, step.remove.map(|replica| replica.node))
        && state.destined(partition).iter().any(|replica| !up.contains(&replica.node))
    {
        return Err(Error::new(Kind::Unavailable, "another replica is unreachable")
            .with("partition", partition));
    }
    Ok(())
}

/// Says so if a leader before this one, or an earlier attempt, had a move bound and its group did not follow: then
/// it may still be given up. That holds for good once an entry of this term is agreed on: it outlives all that
/// earlier leaders have written and nobody agreed on, and nobody but this one can write anything in this term.
async fn release(cluster: &ClusterView, replica: &Replica, term: u64) -> Result<()> {
    let (partition, group) = (replica.partition(), replica.group());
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
    group.applied(index, DECIDE).await?;
    if group.leads_in() == Some(term) && group.settled(&placed) {
        cluster.decide(&Change::Release { partition, bound }, DECIDE).await?;
    }
    Ok(())
}

/// Waits for something that the leader here is to see, as long as it leads.
async fn until(replica: &Replica, seen: impl Fn() -> bool) -> Result<()> {
    while !seen() {
        if !replica.group().leads() {
            return Err(lost(replica));
        }
        tokio::time::sleep(STEP).await;
    }
    Ok(())
}

fn lost(replica: &Replica) -> Error {
    Error::new(Kind::Unavailable, "leadership was lost").with("partition", replica.partition())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::rebalance::plan::tests::settled;

    #[test]
    fn a_move_is_bound_unless_its_group_has_begun_to_follow_it() {
        let mut state = settled(3, 1);
        let partition = PartitionId(0);
        let held = state.destined(partition);
        // Nobody comes: all who are to vote do so before the group has begun, too.
        let step = Move { add: None, remove: held.first().copied(), lost: false };
        state.moves.insert(partition, step);
        let ids = |replicas: &[placement::Replica]| replicas.iter().map(|one| one.id).collect();
        let all = Voters { voters: ids(&held), ..Voters::default() };
        let fewer = Voters { voters: ids(&held[1..]), ..Voters::default() };
        let joint = Voters { joint: true, ..all.clone() };
        let binds = |state: &State, now: &Voters| {
            let destined = state.destined(partition);
            match question(state, partition, Some(step), destined, now) {
                Change::Bind { .. } => true,
                Change::Confirm { step: Some(asked), .. } if asked == step => false,
                other => panic!("{other:?}"),
            }
        };
        assert!(binds(&state, &all));
        state.bound.insert(partition, state.epoch());
        assert!(binds(&state, &all), "the map here may not say yet that it was released");
        assert!(!binds(&state, &fewer) && !binds(&state, &joint));
    }
}
