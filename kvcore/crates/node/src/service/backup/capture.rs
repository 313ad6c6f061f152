//! Reads the cluster for its archive: whether anything has changed, and otherwise the changed keys of a cut, or all keys of the
//! partitions whose changes are unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use kvcore_archive::backup::{Block, Header, Totals};
use kvcore_archive::{Position, Positions};
use kvcore_rpc::message::{self, BackupReply, Mark, Marks, backup::Step};
use kvcore_state::metadata::State;
use kvcore_types::{Bug, Error, Kind, NodeId, Result, injected, level};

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

/// The archive's last record, on which the next may build.
pub(crate) struct Previous {
    pub(crate) header: Header,
    pub(crate) positions: Positions,
    /// Its number.
    pub(crate) record: u64,
}

/// Which keys of a partition are read.
#[derive(Clone, Copy)]
pub(crate) enum Keys {
    All,
    Changed,
}

impl Keys {
    /// A block's share of [`Capture::amount`].
    pub(crate) fn amount_of(self, block: &Block) -> u64 {
        match self {
            Keys::All => block.compressed.len() as u64,
            Keys::Changed => block.totals.keys,
        }
    }
}

fn marks<'a>(record: u64, positions: impl IntoIterator<Item = (&'a u16, &'a Position)>) -> Marks {
    let mark = |(partition, at): (&u16, &Position)| Mark {
        partition: (*partition).into(),
        index: at.index,
        ..Mark::default()
    };
    Marks { marks: positions.into_iter().map(mark).collect(), record }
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
    Previous { header, positions: since, record }: &Previous,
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
        led.into_iter()
            .map(|(node, led)| send(core, 0, node, Step::Inspect(marks(*record, led)), TIMEOUT)),
    );
    let replies = try_join_all(asked).await?;
    let unchanged =
        Positions::from_iter(replies.iter().flat_map(|reply| &reply.marks).map(position));
    Ok(unchanged
        .keys()
        .eq(since.keys())
        .then(|| (Header { created_ms, ..header.clone() }, unchanged)))
}

/// Asks the `writer` for a record of all that is committed now. Returns the number of its stop.
pub(crate) async fn request_record(core: &Core, writer: NodeId) -> Result<u64> {
    Ok(send(core, 0, writer.0, Step::WriteRecord(true), READ_TIMEOUT).await?.stop)
}

/// Logs the number of a stop or of its cancellation in every partition.
pub(crate) async fn log_stop(core: &Core, number: u64) -> Result<()> {
    let state = core.cluster.state();
    let leaves = Vec::from_iter(state.layout()?.leaves().map(|leaf| u32::from(leaf.0)));
    let leaders = cut::leaders(&core.service, leaves.clone(), TIMEOUT).await?;
    let mut led = BTreeMap::<u64, Vec<u32>>::new();
    leaves
        .into_iter()
        .zip(leaders)
        .for_each(|(leaf, node)| led.entry(node).or_default().push(leaf));
    let asked = led.into_iter().map(|(node, partitions)| {
        send(core, 0, node, Step::LogStop(message::LogStop { partitions, number }), TIMEOUT)
    });
    try_join_all(Vec::from_iter(asked)).await.map(drop)
}

/// Lets the replicas forget the changes that a record has. One that misses this does so the next time.
/// A leader that has missed every such message since it loaded its state causes a base of its partition.
pub(crate) async fn forget_changes(core: &Core, record: u64, archived: &Positions) {
    let state = core.cluster.state();
    let mut holders = core.cluster.routable();
    holders.retain(|node| state.holds(*node));
    let step = || Step::Archived(marks(record, archived));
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
    /// The size of each partition, and the count of its changed keys if that is known.
    selected: BTreeMap<u16, Mark>,
}

impl<'a> Capture<'a> {
    /// Takes a cut, and selects the keys that have changed since an earlier state.
    pub(crate) async fn take(
        core: &'a Core,
        pause_ms: u32,
        since: Option<&Previous>,
    ) -> Result<Capture<'a>> {
        let reply = cut::take(&core.service, &core.backups, pause_ms, true, TIMEOUT).await?;
        let header: Header = serde_json::from_slice(&reply.header).map_err(std::io::Error::from)?;
        let header = for_archive(header, &core.cluster.state());
        let holders = BTreeMap::from_iter(
            reply.partitions.iter().map(|partition| *partition as u16).zip(reply.holders),
        );
        let since = since.filter(|earlier| {
            earlier.header.rules == header.rules
                && earlier.header.with_locks == header.with_locks
                && (!header.is_chained() || earlier.positions.keys().eq(holders.keys()))
        });
        let mut capture = Capture {
            core,
            cut: reply.cut,
            holders,
            header,
            positions: Positions::new(),
            selected: BTreeMap::new(),
        };
        let known = since.map(|earlier| marks(earlier.record, &earlier.positions));
        let step = Step::Select(known.unwrap_or_default());
        let replies: Result<Vec<_>> =
            capture.send_to_all(step, READ_TIMEOUT).await.into_iter().collect();
        let selected = replies.and_then(|replies| {
            let mut marks = Vec::from_iter(replies.into_iter().flat_map(|reply| reply.marks));
            capture.positions = marks.iter().map(position).collect();
            // In a chain, a base has all partitions.
            if capture.header.is_chained() && marks.iter().any(|mark| mark.changed.is_none()) {
                marks.iter_mut().for_each(|mark| mark.changed = None);
            }
            capture.selected = marks.into_iter().map(|mark| (position(&mark).0, mark)).collect();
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

    /// The partitions whose changed keys are unknown, in order.
    pub(crate) fn unknown(&self) -> Vec<u16> {
        self.partitions_with(|changed| changed.is_none())
    }

    /// The partitions that have changed keys, in order.
    pub(crate) fn changed(&self) -> Vec<u16> {
        self.partitions_with(|changed| changed.is_some_and(|count| count > 0))
    }

    fn partitions_with(&self, matches: fn(Option<u64>) -> bool) -> Vec<u16> {
        let matching = self.selected.iter().filter(|(_, mark)| matches(mark.changed));
        matching.map(|(partition, _)| *partition).collect()
    }

    /// How much there is to read of a partition: about its bytes, or the count of its changed keys.
    pub(crate) fn amount(&self, partition: u16, keys: Keys) -> u64 {
        self.selected.get(&partition).map_or(0, |mark| match keys {
            Keys::All => mark.bytes,
            Keys::Changed => mark.changed.unwrap_or(0),
        })
    }

    /// The block that begins at a key, and where the next one begins if there is one.
    pub(crate) async fn block(
        &self,
        partition: u16,
        start: Bytes,
        keys: Keys,
    ) -> Result<(Block, Option<Bytes>)> {
        let node = self.holders.get(&partition).copied().unwrap_or_default();
        let with_locks = self.header.with_locks;
        let read = message::ReadBlock { partition: partition.into(), start, with_locks };
        let step = match keys {
            Keys::All => Step::Read(read),
            Keys::Changed => Step::ReadChanges(read),
        };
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
