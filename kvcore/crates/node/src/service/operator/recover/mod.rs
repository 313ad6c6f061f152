//! `distkv recover`: ends a cluster that has lost a quorum, so that its instances recover from the archive.
//!
//! The survivor with the latest metadata coordinates. It halts all survivors, saves what they have in the archive, releases
//! them, and closes the epoch. `lifecycle/recover.rs` then starts each as a new node. Until the release no data is
//! discarded, and each step can be repeated.
//!
//! - `survivor` carries out the steps on each node.
//! - `salvage` chooses the best replicas, and writes them to the archive.

mod salvage;
pub(crate) mod survivor;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use kvcore_archive::{Archive, HEARTBEAT, Head, Point, Standing};
use kvcore_rpc::message::operate::Action;
use kvcore_types::{Error, Kind, NodeId, Result};
use serde::{Deserialize, Serialize};
use tokio::sync::MutexGuard;

use self::salvage::Salvage;
use self::survivor::{Presence, Step};
use super::query_member;
use crate::admin::ring_status::{json, parse};
use crate::context::{ClusterView, Core};
use crate::planner::quorum::Group;

/// A member that does not answer within this time is taken to be lost.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of a step that uses a survivor's disk.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// How late a heartbeat may be.
const HEARTBEAT_MARGIN: Duration = Duration::from_secs(3);
/// How often the close of the epoch is tried, while records of an earlier writer still arrive.
const CLOSE_ATTEMPTS: usize = 5;

/// The state with which a service returns after a lost quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryReport {
    /// The members that answered. They start again as new nodes.
    pub survivors: u64,
    /// Whether the state is that of a survivor. Otherwise it is the last that the archive had.
    pub from_survivor: bool,
    /// Writes that were acknowledged after this time may be missing. In Unix milliseconds.
    pub complete_until_ms: u64,
    /// The path or URL of the survivors' data, which can be restored like an archive; `None` if they had none.
    pub salvage: Option<String>,
    /// The partitions of which no survivor had a replica, and which the salvage therefore lacks.
    pub unsalvaged_partitions: Vec<u16>,
}

/// Serves the command, and returns its report as JSON.
pub(super) async fn run(core: &Core, timeout: Duration) -> Result<Bytes> {
    let _command = begin(core)?;
    let survivors = survey(core).await?;
    let own = core.cluster.node;
    let latest = survivors.iter().max_by_key(|(node, found)| (found.metadata_index, **node == own));
    match latest {
        Some((node, _)) if *node != own => ask(core, *node, &Step::Coordinate, timeout).await,
        _ => json(&Box::pin(recover(core, &survivors)).await?),
    }
}

/// Serves the command in place of a survivor with older metadata.
async fn coordinate(core: &Core) -> Result<RecoveryReport> {
    let _command = begin(core)?;
    Box::pin(recover(core, &survey(core).await?)).await
}

fn begin(core: &Core) -> Result<MutexGuard<'_, ()>> {
    location(core)?;
    core.cluster.process.halt.command.try_lock().map_err(|_| {
        Error::new(
            Kind::Conflict,
            "a recovery is in progress; wait for it with `distkv health --wait`",
        )
    })
}

/// The location of the archive, if the node would recover from it.
fn location(core: &Core) -> Result<&Path> {
    let cause = match &core.options.archive.location {
        Some(location) if core.options.ephemeral => return Ok(location),
        Some(_) => "the node is not ephemeral",
        None => "the node has no archive",
    };
    Err(needs_salvage(cause))
}

fn needs_salvage(cause: &str) -> Error {
    Error::invalid_argument(format!(
        "{cause}, so nothing was changed; after a lost quorum, use `distkv salvage` (docs/recovery.md#salvaging-the-survivors)"
    ))
}

fn name(core: &Core) -> &str {
    core.options.cluster_name.as_deref().unwrap_or_default()
}

async fn ask(core: &Core, node: NodeId, step: &Step, timeout: Duration) -> Result<Bytes> {
    query_member(core, node, Action::RecoverStep(json(step)?), timeout).await
}

/// Finds the members that answer.
async fn survey(core: &Core) -> Result<BTreeMap<NodeId, Presence>> {
    let own = survivor::survey(core).await?;
    let timeout = core.cluster.timers.for_network(SURVEY_TIMEOUT);
    let mut others = Vec::from_iter(core.cluster.state().members.keys().copied());
    others.retain(|node| *node != core.cluster.node);
    let asked = Vec::from_iter(others.iter().map(|node| ask(core, *node, &Step::Survey, timeout)));
    let answers = join_all(asked).await;
    let mut survivors = BTreeMap::new();
    for (node, answer) in others.into_iter().zip(answers) {
        let found: Presence = match answer {
            Ok(answer) => parse(&answer)?,
            Err(error) if error.kind() == Kind::Unsupported => {
                let cause = "a survivor runs a version without this command";
                return Err(needs_salvage(cause).with("node", node));
            }
            Err(error) => {
                tracing::info!(%node, %error, "a member does not answer, and is taken to be lost");
                continue;
            }
        };
        if found.archive != own.archive {
            let cause = "a survivor is not ephemeral, or does not have the same archive";
            return Err(needs_salvage(cause).with("node", node));
        }
        survivors.insert(node, found);
    }
    survivors.insert(core.cluster.node, own);
    Ok(survivors)
}

fn has_metadata_quorum(cluster: &ClusterView, voting: &BTreeSet<NodeId>) -> bool {
    Group::metadata(&cluster.state(), &cluster.metadata.group().voters().voters).has_quorum(voting)
}

fn has_quorums(cluster: &ClusterView, voting: &BTreeSet<NodeId>) -> bool {
    let state = cluster.state();
    has_metadata_quorum(cluster, voting)
        && state.table.iter().all(|(partition, _)| Group::of(&state, partition).has_quorum(voting))
}

async fn recover(core: &Core, survivors: &BTreeMap<NodeId, Presence>) -> Result<RecoveryReport> {
    let voting = survivors.iter().filter(|(_, found)| !found.is_halted).map(|(node, _)| *node);
    let voting = BTreeSet::from_iter(voting);
    if has_quorums(&core.cluster, &voting) {
        let message = "the cluster has its quorums, so nothing was changed; see `distkv health`";
        return Err(Error::invalid_argument(message));
    }
    let archive = Archive::open(location(core)?).await?;
    // A halt cannot be undone, so it must not begin with an archive that is known to be unusable.
    let (head, _) = latest(core, &archive).await?;
    archive.check_conditional_writes().await?;
    if !has_metadata_quorum(&core.cluster, &voting) {
        check_no_writer(core, &archive, head).await?;
    }
    let nodes = Vec::from_iter(survivors.keys().copied());
    Box::pin(hand_over(core, &archive, &nodes)).await.map_err(|error| {
        let message = "the recovery is incomplete, and the survivors have stopped serving; remove the cause, and run `distkv recover` again";
        Error::new(error.kind(), message).because(error)
    })
}

/// Fails if the missing members write heartbeats, which shows that they are only cut off from this node, and have a quorum.
async fn check_no_writer(core: &Core, archive: &Archive, mut head: Head) -> Result<()> {
    // One change may be the last write of a leader that has just been lost.
    for _ in 0..2 {
        tokio::time::sleep(HEARTBEAT + HEARTBEAT_MARGIN).await;
        let earlier = head.fingerprint();
        (head, _) = latest(core, archive).await?;
        if head.fingerprint() == earlier {
            return Ok(());
        }
    }
    let message = "the cluster has a quorum and is writing to the archive, so nothing was changed; if `distkv health` still fails here, repair the network, or stop the members that this node cannot reach";
    Err(archive.named(Error::new(Kind::Conflict, message)))
}

/// Moves the cluster from its survivors to the archive.
async fn hand_over(core: &Core, archive: &Archive, nodes: &[NodeId]) -> Result<RecoveryReport> {
    let mut replicas = Vec::new();
    for (node, answer) in nodes.iter().zip(ask_all(core, nodes, &Step::Halt).await?) {
        replicas.push((*node, parse(&answer)?));
    }
    let salvage = Salvage::new(core, replicas)?;
    let saved = Box::pin(salvage.save()).await?;
    // The halt has ended the writer, which may have got further meanwhile.
    let (head, point) = latest(core, archive).await?;
    let from_survivor = Box::pin(salvage.append_if_later(archive, head, &point)).await?;
    if !from_survivor {
        archive.check_state(&point).await?;
    }
    ask_all(core, nodes, &Step::Release).await?;
    let complete_until_ms = close(core, archive).await?.time_ms;
    Ok(RecoveryReport {
        survivors: nodes.len() as u64,
        from_survivor,
        complete_until_ms,
        salvage: saved,
        unsalvaged_partitions: salvage.missing,
    })
}

async fn ask_all(core: &Core, nodes: &[NodeId], step: &Step) -> Result<Vec<Bytes>> {
    let asked = nodes.iter().map(|node| async move {
        ask(core, *node, step, STEP_TIMEOUT).await.map_err(|error| error.with("survivor", node))
    });
    try_join_all(Vec::from_iter(asked)).await
}

/// The cluster's open epoch, and its latest state.
async fn latest(core: &Core, archive: &Archive) -> Result<(Head, Point)> {
    let no_state = || archive.named(needs_salvage("the archive has no data of this cluster"));
    match archive.standing(name(core), core.cluster.id).await? {
        Standing::Own(head) => {
            let point = head.point().cloned().ok_or_else(no_state)?;
            Ok((*head, point))
        }
        Standing::Empty => Err(no_state()),
        _ => {
            let message = "the cluster has ended already, and new instances recover from the archive; wait for them with `distkv health --wait`";
            Err(archive.named(Error::invalid_argument(message)))
        }
    }
}

/// Whether the cluster's epoch is known to be closed.
pub(crate) async fn has_ended(core: &Core, archive: &Archive) -> bool {
    let standing = archive.standing(name(core), core.cluster.id).await;
    !matches!(standing, Ok(Standing::Own(_) | Standing::Empty) | Err(_))
}

/// Closes the epoch, and returns its last state.
async fn close(core: &Core, archive: &Archive) -> Result<Point> {
    for _ in 0..CLOSE_ATTEMPTS {
        let (head, point) = latest(core, archive).await?;
        if archive.close(&head, core.cluster.pool.time().now_ms()).await? {
            return Ok(point);
        }
    }
    let message = "other members are still writing to the archive; stop them";
    Err(archive.named(Error::new(Kind::Conflict, message)))
}
