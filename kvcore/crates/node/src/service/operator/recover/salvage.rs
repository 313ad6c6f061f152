//! Chooses the most advanced replica of each partition among the halted survivors, and writes them to an archive.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvcore_archive::backup::{Block, Header};
use kvcore_archive::{Archive, Epoch, Head, NextRecord, Point, Positions, Upload};
use kvcore_rpc::convert;
use kvcore_state::partition::commits;
use kvcore_types::transaction::AttemptId;
use kvcore_types::{Error, NodeId, PartitionId, Result, level};

use super::survivor::{Page, Read, Replica, Step};
use super::{STEP_TIMEOUT, ask, location, name};
use crate::context::Core;
use crate::service::backup::cut;

/// What the survivors have.
pub(super) struct Salvage<'a> {
    core: &'a Core,
    chosen: BTreeMap<PartitionId, (NodeId, Replica)>,
    /// The partitions of which they have no replica.
    pub(super) missing: Vec<u16>,
    commits: Vec<AttemptId>,
    /// Made from this node's metadata.
    header: Header,
}

impl<'a> Salvage<'a> {
    pub(super) fn new(core: &'a Core, held: Vec<(NodeId, Vec<Replica>)>) -> Result<Salvage<'a>> {
        let state = core.cluster.state();
        let mut best = most_advanced(held);
        let mut chosen = BTreeMap::new();
        let mut missing = Vec::new();
        for leaf in state.layout()?.leaves() {
            match best.remove(&leaf) {
                Some(found) => drop(chosen.insert(leaf, found)),
                None => missing.push(leaf.0),
            }
        }
        missing.sort_unstable();
        let summaries = Vec::from_iter(chosen.values().map(|(_, replica)| replica.summary.clone()));
        let revision = summaries.iter().map(|summary| summary.revision).max().unwrap_or(0);
        let mut header = cut::header(&core.service, &state, now_ms(core), revision);
        // Programs on the survivors rely on their locks until the TTLs end.
        header.with_locks = state.level >= level::DOWNTIME;
        // The metadata may be older than a partition.
        for (_, replica) in chosen.values() {
            if replica.rules.version() > header.rules.version() {
                header.rules = replica.rules.clone();
            }
        }
        let commits = Vec::from_iter(commits(&summaries));
        Ok(Salvage { core, chosen, missing, commits, header })
    }

    /// Saves it beside the archive's records, and returns its location; `None` if there is nothing to save.
    pub(super) async fn save(&self) -> Result<Option<String>> {
        if self.chosen.is_empty() {
            return Ok(None);
        }
        let core = self.core;
        let opened = Archive::salvage(location(core)?, name(core), core.cluster.id, now_ms(core));
        let (saved, epoch) = opened.await?;
        self.write(&epoch, Header { salvaged: true, ..self.header.clone() }).await?;
        Ok(Some(saved))
    }

    /// Makes it the archive's latest state if it is a later state of the cluster than `point`. Returns whether it is.
    ///
    /// The replicas of several partitions have stopped at different instants, and so may hold a part of a transaction.
    pub(super) async fn append_if_later(
        &self,
        archive: &Archive,
        head: Head,
        point: &Point,
    ) -> Result<bool> {
        let is_single = self.chosen.len() == 1 && self.missing.is_empty();
        let only = self.chosen.first_key_value().filter(|_| is_single && !head.is_final());
        let Some((partition, (_, replica))) = only else { return Ok(false) };
        let mut header = self.header.clone();
        if let Some((archived, positions)) = head.own_state() {
            if !is_later(*partition, replica.index, positions) {
                return Ok(false);
            }
            // Older metadata would bring back a token that the archive knows to be revoked.
            if !self.has_metadata_of(point.time_ms) {
                let rules = std::cmp::max_by_key(header.rules, archived.rules.clone(), |rules| {
                    rules.version()
                });
                header = Header { rules, revision: header.revision, ..archived.clone() };
            }
        }
        // A log time in the future comes from a wrong clock, and says nothing.
        let reached_ms = Some(replica.time_ms).filter(|time_ms| *time_ms <= now_ms(self.core));
        header.created_ms = point.time_ms.max(reached_ms.unwrap_or(0));
        let joins = head.joins();
        self.write(&Epoch::new(archive.clone(), head, joins), header).await?;
        Ok(true)
    }

    /// Whether this node's metadata is known to have every change that was made before a time.
    fn has_metadata_of(&self, time_ms: u64) -> bool {
        let confirmed = *self.core.cluster.policy_confirmed.lock();
        confirmed.is_some_and(|at| {
            now_ms(self.core).saturating_sub(convert::millis(at.elapsed())) >= time_ms
        })
    }

    /// Appends a base.
    async fn write(&self, epoch: &Epoch, header: Header) -> Result<()> {
        let mut upload = epoch.upload();
        let uploaded = async {
            let positions = self.copy(&mut upload, &header).await?;
            Ok((upload.finish(&header, &positions).await?, positions))
        };
        match uploaded.await {
            Ok((base, positions)) => {
                let next = NextRecord::new(header, positions, now_ms(self.core));
                epoch.commit(NextRecord { base: Some(base), ..next }).await
            }
            Err(error) => {
                upload.abandon().await;
                Err(error)
            }
        }
    }

    async fn copy(&self, upload: &mut Upload, header: &Header) -> Result<Positions> {
        let mut positions = Positions::new();
        for (partition, (node, _)) in &self.chosen {
            let mut next = Some(Bytes::new());
            while let Some(start) = next {
                let read = self.read(*node, *partition, start, header).await;
                let page = read.map_err(|error| error.with("survivor", node))?;
                let block = Block { compressed: page.compressed, totals: page.totals };
                upload.add(partition.0, &block).await?;
                positions.insert(partition.0, page.position);
                next = page.next;
            }
        }
        Ok(positions)
    }

    async fn read(
        &self,
        node: NodeId,
        partition: PartitionId,
        start: Bytes,
        header: &Header,
    ) -> Result<Page> {
        let step = Step::Read(Read {
            partition,
            start,
            time_ms: header.created_ms,
            rules: header.rules.clone(),
            commits: self.commits.clone(),
            with_locks: header.with_locks,
        });
        let encoded = ask(self.core, node, &step, STEP_TIMEOUT).await?;
        postcard::from_bytes(&encoded)
            .map_err(|error| Error::internal("cannot decode a block").because(error))
    }
}

fn now_ms(core: &Core) -> u64 {
    core.cluster.pool.time().now_ms()
}

fn most_advanced(held: Vec<(NodeId, Vec<Replica>)>) -> BTreeMap<PartitionId, (NodeId, Replica)> {
    let mut best = BTreeMap::<PartitionId, (NodeId, Replica)>::new();
    for (node, replicas) in held {
        for replica in replicas {
            let partition = replica.summary.partition;
            if best.get(&partition).is_none_or(|(_, other)| other.index < replica.index) {
                best.insert(partition, (node, replica));
            }
        }
    }
    best
}

/// Whether the archive has only this partition, and at an earlier index. The survivors may have missed a split.
fn is_later(partition: PartitionId, index: u64, archived: &Positions) -> bool {
    archived.len() == 1 && archived.get(&partition.0).is_some_and(|position| position.index < index)
}

#[cfg(test)]
mod tests {
    use kvcore_archive::Position;
    use kvcore_state::partition::Summary;

    use super::*;

    #[test]
    fn each_partition_comes_from_the_survivor_that_has_applied_most() {
        let replica = |partition, index| Replica {
            index,
            time_ms: 0,
            rules: Default::default(),
            summary: Summary { partition: PartitionId(partition), ..Summary::default() },
        };
        let best = most_advanced(vec![
            (NodeId(1), vec![replica(0, 9), replica(1, 4)]),
            (NodeId(2), vec![replica(0, 8), replica(1, 5), replica(2, 1)]),
        ]);
        assert_eq!(Vec::from_iter(best.values().map(|(node, _)| node.0)), [1, 2, 2]);
    }

    #[test]
    fn a_survivor_that_is_behind_or_has_missed_a_split_is_not_later_than_the_archive() {
        let archived = |partitions: &[u16]| {
            let position = Position { index: 7, elapsed: 0 };
            Positions::from_iter(partitions.iter().map(|partition| (*partition, position)))
        };
        assert!(is_later(PartitionId(0), 8, &archived(&[0])));
        assert!(!is_later(PartitionId(0), 7, &archived(&[0])));
        assert!(!is_later(PartitionId(0), 6, &archived(&[0])));
        assert!(!is_later(PartitionId(0), 8, &archived(&[0, 1])));
        assert!(!is_later(PartitionId(0), 8, &archived(&[1, 2])));
    }
}
