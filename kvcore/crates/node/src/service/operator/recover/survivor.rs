//! The steps of a recovery on each surviving node.
//!
//! Only the applied state of a replica is read. That is committed, whereas the rest of its log may have been overruled.

use bytes::Bytes;
use kvcore_archive::Position;
use kvcore_archive::backup::Totals;
use kvcore_raft::offline;
use kvcore_runtime::blocking;
use kvcore_state::partition::{Export, Summary};
use kvcore_storage::wal::Tag;
use kvcore_types::key_groups::Rules;
use kvcore_types::transaction::AttemptId;
use kvcore_types::{Error, GroupId, Kind, PartitionId, Result};
use serde::{Deserialize, Serialize};

use crate::admin::ring_status::{json, parse};
use crate::context::{Core, Halt};
use crate::storage::{Storage, directory};

/// A request to one node, sent as JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    /// Returns a [`Presence`], and changes nothing.
    Survey,
    /// Has the node carry out the command, and returns its report.
    Coordinate,
    /// Stops the node's replicas for good, and returns a [`Replica`] for each that can be read.
    Halt,
    /// Returns a [`Page`], which is not JSON but postcard.
    Read(Read),
    /// Lets the node discard its data.
    Release,
}

/// What a node says of itself before anything is changed.
#[derive(Serialize, Deserialize)]
pub(super) struct Presence {
    /// The id of the archive from which it would recover.
    pub(super) archive: Option<u64>,
    pub(super) metadata_index: u64,
    pub(super) is_halted: bool,
}

/// The applied state of a stopped replica.
#[derive(Serialize, Deserialize)]
pub(super) struct Replica {
    pub(super) index: u64,
    /// When its last entry was proposed, in Unix milliseconds. It has every write that was acknowledged before.
    pub(super) time_ms: u64,
    pub(super) rules: Rules,
    pub(super) summary: Summary,
}

/// Asks for the block of a replica that begins at a key.
#[derive(Serialize, Deserialize)]
pub(super) struct Read {
    pub(super) partition: PartitionId,
    pub(super) start: Bytes,
    /// The date from which TTLs are counted.
    pub(super) time_ms: u64,
    /// The latest rules of any survivor.
    pub(super) rules: Rules,
    /// The transactions whose staged writes count.
    pub(super) commits: Vec<AttemptId>,
    pub(super) with_locks: bool,
}

/// A block, and where the next one begins.
#[derive(Serialize, Deserialize)]
pub(super) struct Page {
    pub(super) compressed: Bytes,
    pub(super) totals: Totals,
    pub(super) next: Option<Bytes>,
    pub(super) position: Position,
}

/// Carries out a step.
pub(in crate::service::operator) async fn serve(core: &Core, step: &[u8]) -> Result<Bytes> {
    match parse(step)? {
        Step::Survey => json(&survey(core).await?),
        Step::Coordinate => json(&super::coordinate(core).await?),
        Step::Halt => json(&halt(core).await?),
        Step::Read(request) => read(core, request).await,
        Step::Release => json(&release(core).await?),
    }
}

pub(super) async fn survey(core: &Core) -> Result<Presence> {
    let process = &core.cluster.process;
    let engine = core.disk.storage.engine();
    let applied = blocking(move || offline::applied(engine.view()?.as_ref(), GroupId::Metadata));
    let archive = process.archive.as_ref().filter(|_| core.options.ephemeral);
    Ok(Presence {
        archive: archive.map(|archive| archive.status().id),
        // A node that cannot read its disk is still alive.
        metadata_index: applied.await.ok().flatten().map_or(0, |position| position.index),
        is_halted: process.halt.has_begun(),
    })
}

async fn halt(core: &Core) -> Result<Vec<Replica>> {
    let Core { cluster, host, disk, .. } = core;
    super::location(core)?;
    tracing::warn!("`distkv recover` is stopping the replicas of this node");
    cluster.process.halt.begin().await;
    host.stop().await;
    cluster.metadata.stop().await;
    let state = cluster.state();
    let mut hosted = Vec::new();
    for (partition, _) in state.table.iter() {
        if let Some(replica) = state.hosted(partition, cluster.node)
            && host.corruption().get(partition) != Some(replica)
        {
            hosted.push((partition, Tag { group: GroupId::Partition(partition), replica }));
        }
    }
    let storage = disk.storage.clone();
    let node = cluster.node;
    blocking(move || {
        storage.staging().check_unlocked()?;
        // After a crash, no replica will replay its log.
        storage.engine().flush()?;
        storage.directory().map_or(Ok(()), |dir| Halt::mark(dir, node))?;
        let mut replicas = Vec::new();
        for (partition, tag) in hosted {
            match describe(&storage, partition, tag) {
                Ok(found) => replicas.extend(found),
                Err(error) if matches!(error.kind(), Kind::Corruption | Kind::Unavailable) => {
                    tracing::warn!(%partition, %error, "the replica is left out of the salvage");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(replicas)
    })
    .await
}

/// `None` if the replica has yet to receive the partition's data. Blocks.
fn describe(storage: &Storage, partition: PartitionId, tag: Tag) -> Result<Option<Replica>> {
    let view = storage.engine().view()?;
    let applied = offline::applied(view.as_ref(), tag.group)?;
    let installing = storage.staging().interrupted_install(tag)?;
    if storage.owner(tag.group)? != Some(tag.replica)
        || installing.is_some_and(|(marker, _)| applied < marker.position)
    {
        return Ok(None);
    }
    let Some(applied) = applied else { return Ok(None) };
    let export = Export::stopped(partition, view, 0)?;
    Ok(Some(Replica {
        index: applied.index,
        time_ms: export.log_time_ms()?,
        rules: export.rules()?,
        summary: export.summary()?,
    }))
}

async fn read(core: &Core, request: Read) -> Result<Bytes> {
    check_halted(core)?;
    let engine = core.disk.storage.engine();
    blocking(move || {
        let export = Export::stopped(request.partition, engine.view()?, request.time_ms)?
            .with_rules(request.rules)
            .resolved(&request.commits)?;
        let export = if request.with_locks { export.with_locks() } else { export };
        let (block, next) = export.block(&request.start)?;
        let (index, elapsed) = export.position()?;
        let position = Position { index, elapsed };
        let page = Page { compressed: block.compressed, totals: block.totals, next, position };
        let encoded = postcard::to_stdvec(&page);
        Ok(encoded.map_err(|error| Error::internal("cannot encode a block").because(error))?.into())
    })
    .await
}

/// Durably makes the next start of a halted node that of a new one.
pub(crate) async fn release(core: &Core) -> Result<()> {
    check_halted(core)?;
    let storage = core.disk.storage.clone();
    blocking(move || storage.directory().map_or(Ok(()), directory::mark_obsolete)).await?;
    core.cluster.process.halt.release();
    Ok(())
}

fn check_halted(core: &Core) -> Result<()> {
    match core.cluster.process.halt.has_begun() {
        true => Ok(()),
        false => Err(Error::invalid_argument("the node has not been halted")),
    }
}
