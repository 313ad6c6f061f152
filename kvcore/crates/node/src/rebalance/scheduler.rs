//! Runs the planner on the metadata leader: observes the cluster, plans, and carries out the plan.

use std::collections::BTreeSet;
use std::time::Duration;

use kvcore_rpc::message::Blocked;
use kvcore_runtime::spawn_blocking;
use kvcore_state::metadata::Change;
use kvcore_types::Result;
use tokio::time::Instant;

use super::copying::Copying;
use super::leadership::has_slow_log;
use crate::context::{ClusterView, Disk};
use crate::health::report::{self, Sizes};
use crate::host::Host;
use crate::planner::metadata_voters::VoterStep;
use crate::planner::reasons::Reason;
use crate::planner::{Memory, Plan, Snapshot, plan};

/// The poll interval while the metadata does not change.
const PERIOD: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long partition sizes are cached.
const SIZES_TTL: Duration = Duration::from_secs(5);
/// Up to this product of members and partitions, planning costs less than waking another thread for it.
const PLAN_INLINE: usize = 256;

/// Runs until it is dropped.
pub(crate) async fn run(cluster: &ClusterView, host: &Host, disk: &Disk) {
    let mut watch = cluster.metadata.watch();
    let mut scheduler = Scheduler::default();
    loop {
        let group = cluster.metadata.group();
        if let Some(term) = group.leads_in() {
            let voters = group.voters();
            let result = scheduler.round(cluster, host, disk, term).await;
            scheduler.memory.failed = result.is_err();
            if let Err(error) = result {
                tracing::debug!(%error, "cannot carry out a plan; will plan again");
            } else if group.voters() != voters {
                // The next step may follow at once, and no change of the metadata announces it.
                continue;
            }
        } else {
            // This state would be stale by the time the node leads again.
            scheduler = Scheduler::default();
            cluster.process.blocked.lock().clear();
            *cluster.process.copying.lock() = None;
        }
        drop(tokio::time::timeout_at(host.pause(PERIOD).deadline(), watch.changed()).await);
    }
}

#[derive(Default)]
struct Scheduler {
    memory: Memory,
    sizes: Sizes,
    fetched: Option<Instant>,
    copying: Copying,
    /// The reasons that have been logged and still apply.
    logged: BTreeSet<Reason>,
}

impl Scheduler {
    async fn round(
        &mut self,
        cluster: &ClusterView,
        host: &Host,
        disk: &Disk,
        term: u64,
    ) -> Result<()> {
        // The new member would not wait for the archive, so nothing moves until a later record has withdrawn the promise.
        if cluster.stops_alone() && cluster.has_other_staying_member() {
            return Ok(());
        }
        let complete = cluster.state().table.iter().all(|(id, _)| self.sizes.contains_key(&id));
        if self.fetched.is_none_or(|at| at.elapsed() >= if complete { SIZES_TTL } else { PERIOD }) {
            self.sizes = report::sizes(cluster, host, disk).await;
            // A frozen member delays the answer, which must not be too old when it arrives.
            self.fetched = Some(Instant::now());
        }
        let mut snapshot = Snapshot { sizes: self.sizes.clone(), ..Snapshot::observe(cluster) };
        *cluster.process.copying.lock() =
            self.copying.update(&snapshot.state, &self.sizes, snapshot.now);
        snapshot.health.insert(cluster.node, report::with_round_trips(cluster, host, disk));
        let Plan { changes, voters, blocked } = self.plan(snapshot).await;
        self.publish(cluster, blocked);
        for (change, message) in changes {
            cluster.propose_in_term(&change, term, PROPOSE_TIMEOUT).await?;
            if let Some(message) = message {
                log(&change, message);
            }
        }
        match voters {
            Some(step) => change_voters(cluster, step, term).await,
            None => Ok(()),
        }
    }

    async fn plan(&mut self, snapshot: Snapshot) -> Plan {
        let state = &snapshot.state;
        if state.members.len() * usize::from(state.table.layout.count()) <= PLAN_INLINE {
            return plan(snapshot, &mut self.memory);
        }
        let mut memory = std::mem::take(&mut self.memory);
        let planned = spawn_blocking(move || (plan(snapshot, &mut memory), memory)).await;
        let (plan, memory) = planned.unwrap_or_else(|interrupted| interrupted.resume());
        self.memory = memory;
        plan
    }

    /// Gives the reasons to the other members in ping replies, and logs each once when it becomes a warning.
    fn publish(&mut self, cluster: &ClusterView, blocked: Vec<(Reason, Blocked)>) {
        let warnings = || blocked.iter().filter(|(_, blocked)| blocked.lasting);
        for (_, new) in warnings().filter(|(reason, _)| !self.logged.contains(reason)) {
            tracing::warn!("{}", new.reason);
        }
        self.logged = warnings().map(|(reason, _)| *reason).collect();
        *cluster.process.blocked.lock() = blocked.into_iter().map(|(_, blocked)| blocked).collect();
    }
}

fn log(change: &Change, message: &str) {
    match *change {
        Change::Mark { node, dead: true } => tracing::warn!(%node, "{message}"),
        Change::AbortMove { partition, step } => tracing::warn!(%partition, ?step, "{message}"),
        Change::Assign { node, role } => tracing::info!(%node, ?role, "{message}"),
        Change::Mark { node, .. }
        | Change::Remove { node }
        | Change::RemoveEmpty { node }
        | Change::CancelLeave { node } => tracing::info!(%node, "{message}"),
        Change::Prefer { partition, node }
        | Change::BeginMove { partition, add: Some(node), .. } => {
            tracing::info!(%partition, to = %node, "{message}")
        }
        Change::BeginSplit { partition } | Change::RequestSplit { partition } => {
            tracing::info!(%partition, "{message}")
        }
        _ => tracing::info!(?change, "{message}"),
    }
}

/// Takes a step unless it has become unsafe while the changes were committed.
async fn change_voters(cluster: &ClusterView, step: VoterStep, term: u64) -> Result<()> {
    let group = cluster.metadata.group();
    match step {
        _ if group.leads_in() != Some(term) => Ok(()),
        VoterStep::AddLearner(learner) => group.add_learner(learner.id, learner.node).await,
        VoterStep::RemoveLearners(learners) => group.remove_learners(&learners).await,
        VoterStep::Transfer { to, .. } if !group.is_caught_up(to.id) => Ok(()),
        VoterStep::Change(voters) if !group.can_change_to(&voters).await => Ok(()),
        // Demoted voters remain learners while they are members.
        VoterStep::Change(voters) => group.change_voters(&voters, true, term).await,
        VoterStep::Transfer { to, optional: true } if has_slow_log(cluster, to.node).await => {
            Ok(())
        }
        VoterStep::Transfer { to, .. } => group.transfer_leadership(to.id).await,
    }
}

#[cfg(test)]
#[path = "scheduler_test.rs"]
mod tests;
