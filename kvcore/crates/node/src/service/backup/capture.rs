//! Reads the cluster for its archive: whether anything has changed, and otherwise all keys or the changed ones of a cut.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use kvcore_archive::backup::{Block, Header, Totals};
use kvcore_archive::{Position, Positions};
use kvcore_rpc::message::{self, BackupReply, Mark, Marks, backup::Step};
use kvcore_state::metadata::State;
use kvcore_types::{Bug, Error, Kind, Result, injected, level};

use super::{cut, views};
use crate::admin::access;
use crate::context::Core;

/// The timeout of a request that reads no keys, and of one that does.
const TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

async fn send(
    core: &Core,
    cut: u64,
    node: u64,
    step: Step,
    timeout: Duration,
) -> Result<BackupReply> {
    let request = message::Backup { cut, node, step: Some(step), keeps_rules: true };
    let timeout = core.cluster.timers.for_network(timeout);
    views::send(&core.cluster, &core.host, &core.backups, request, timeout).await
}

fn marks<'a>(positions: impl IntoIterator<Item = (&'a u16, &'a Position)>) -> Marks {
    let mark = |(partition, at): (&u16, &Position)| Mark {
        partition: (*partition).into(),
        index: at.index,
        ..Mark::default()
    };
    Marks { marks: positions.into_iter().map(mark).collect() }
}

fn position(mark: &Mark) -> (u16, Position) {
    (mark.partition as u16, Position { index: mark.index, elapsed: mark.elapsed })
}

/// Adapts a backup's header to the archive. Below that level, a release that restores locks by hand may still read it.
fn for_archive(header: Header, state: &State) -> Header {
    let with_locks = state.level >= level::DOWNTIME && !injected(Bug::UnarchivedLocks);
    Header { with_locks, ..header }
}

/// The header and positions of now, if no acknowledged write has changed anything since an earlier state. It pauses no write.
pub(crate) async fn if_unchanged(
    core: &Core,
    (header, since): &(Header, Positions),
) -> Result<Option<(Header, Positions)>> {
    let created_ms = core.cluster.pool.time().now_ms();
    access::sync(&core.cluster).await?;
    let state = core.cluster.state();
    let same_leaves = state
        .layout()?
        .leaves()
        .map(|leaf| leaf.0)
        .collect::<BTreeSet<_>>()
        .iter()
        .eq(since.keys());
    let current = cut::header(&core.service, &state, header.created_ms, header.revision);
    if !same_leaves || for_archive(current, &state) != *header {
        return Ok(None);
    }
    // Each leader has then applied all that was acknowledged.
    let leaders = cut::leaders(
        &core.service,
        since.keys().map(|partition| u32::from(*partition)).collect(),
        TIMEOUT,
    )
    .await?;
    let mut led = BTreeMap::<u64, Vec<_>>::new();
    since
        .iter()
        .zip(leaders)
        .for_each(|(position, node)| led.entry(node).or_default().push(position));
    let asked = Vec::from_iter(
        led.into_iter().map(|(node, led)| send(core, 0, node, Step::Inspect(marks(led)), TIMEOUT)),
    );
    let replies = try_join_all(asked).await?;
    let unchanged =
        Positions::from_iter(replies.iter().flat_map(|reply| &reply.marks).map(position));
    Ok(unchanged
        .keys()
        .eq(since.keys())
        .then(|| (Header { created_ms, ..header.clone() }, unchanged)))
}

/// Lets the replicas forget the changes that the archive has. One that misses this does so the next time.
/// A leader that has missed every such message since it loaded its state makes the next record a base.
pub(crate) async fn forget_changes(core: &Core, archived: &Positions) {
    let state = core.cluster.state();
    let mut holders = core.cluster.routable();
    holders.retain(|node| state.holds(*node));
    let step = || Step::Archived(marks(archived));
    join_all(Vec::from_iter(holders.iter().map(|node| send(core, 0, node.0, step(), TIMEOUT / 5))))
        .await;
}

/// A cut whose views are held.
pub(crate) struct Capture<'a> {
    core: &'a Core,
    cut: u64,
    /// The node with each partition's view.
    holders: BTreeMap<u16, u64>,
    pub(crate) header: Header,
    pub(crate) positions: Positions,
    /// The partitions that have changed keys; `None` if those of any are unknown.
    changed: Option<BTreeSet<u16>>,
}

impl<'a> Capture<'a> {
    /// Takes a cut, and selects the keys that have changed since an earlier state.
    pub(crate) async fn take(
        core: &'a Core,
        pause_ms: u32,
        since: Option<&(Header, Positions)>,
    ) -> Result<Capture<'a>> {
        let reply = cut::take(&core.service, &core.backups, pause_ms, true, TIMEOUT).await?;
        let header: Header = serde_json::from_slice(&reply.header).map_err(std::io::Error::from)?;
        let header = for_archive(header, &core.cluster.state());
        let holders = BTreeMap::from_iter(
            reply.partitions.iter().map(|partition| *partition as u16).zip(reply.holders),
        );
        let since = since.filter(|(earlier, at)| {
            earlier.rules == header.rules
                && earlier.with_locks == header.with_locks
                && at.keys().eq(holders.keys())
        });
        let mut capture = Capture {
            core,
            cut: reply.cut,
            holders,
            header,
            positions: Positions::new(),
            changed: None,
        };
        let step = Step::Select(marks(since.into_iter().flat_map(|(_, at)| at)));
        let replies: Result<Vec<_>> =
            capture.send_to_all(step, READ_TIMEOUT).await.into_iter().collect();
        let selected = replies.and_then(|replies| {
            let marks = Vec::from_iter(replies.into_iter().flat_map(|reply| reply.marks));
            capture.positions = marks.iter().map(position).collect();
            if marks.iter().all(|mark| mark.changed.is_some()) {
                capture.changed = Some(
                    marks
                        .iter()
                        .filter(|mark| mark.changed != Some(0))
                        .map(|mark| position(mark).0)
                        .collect(),
                );
            }
            match capture.positions.keys().eq(capture.holders.keys()) {
                true => Ok(()),
                false => Err(Error::new(Kind::Unavailable, "a view was lost")),
            }
        });
        if selected.is_err() {
            capture.release().await;
        }
        selected.map(|()| capture)
    }

    /// Whether it has all keys, and not only the changed ones.
    pub(crate) fn is_base(&self) -> bool {
        self.changed.is_none()
    }

    /// The partitions to read, in order.
    pub(crate) fn partitions(&self) -> Vec<u16> {
        let wanted = |partition: &u16| {
            self.changed.as_ref().is_none_or(|changed| changed.contains(partition))
        };
        self.holders.keys().copied().filter(wanted).collect()
    }

    /// The block that begins at a key, and where the next one begins if there is one.
    pub(crate) async fn block(
        &self,
        partition: u16,
        start: Bytes,
    ) -> Result<(Block, Option<Bytes>)> {
        let node = self.holders.get(&partition).copied().unwrap_or_default();
        let with_locks = self.header.with_locks;
        let read = message::ReadBlock { partition: partition.into(), start, with_locks };
        let step = if self.is_base() { Step::Read(read) } else { Step::ReadChanges(read) };
        let BackupReply { block, keys, bytes, omitted, next, .. } =
            send(self.core, self.cut, node, step, READ_TIMEOUT).await?;
        Ok((Block { compressed: block, totals: Totals { keys, bytes, omitted } }, next))
    }

    /// Keeps the views from expiring. A failure shows in the next read.
    pub(crate) async fn renew(&self) -> Infallible {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            self.send_to_all(Step::Keep(true), TIMEOUT).await;
        }
    }

    /// Drops the views, which would otherwise expire.
    pub(crate) async fn release(&self) {
        self.send_to_all(Step::Keep(false), TIMEOUT / 5).await;
    }

    async fn send_to_all(&self, step: Step, timeout: Duration) -> Vec<Result<BackupReply>> {
        let nodes = BTreeSet::from_iter(self.holders.values().copied());
        join_all(Vec::from_iter(
            nodes.into_iter().map(|node| send(self.core, self.cut, node, step.clone(), timeout)),
        ))
        .await
    }
}
