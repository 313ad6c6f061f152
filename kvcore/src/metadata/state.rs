//! The cluster metadata and its state transitions. Pure: no I/O and no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::backups::BackupAttempt;
use super::change::{Change, Decision, NewMember};
use super::key_groups::KeyGroups;
use super::policy::Policy;
use super::quotas::Quotas;
use super::replica::Metadata;
use super::roles::Ephemeral;
use super::scaling::Scale;
use crate::placement::{Assignment, Replica, Table, Weighted};
use crate::types::config::{ClusterConfig, Rescale, Retune, Tuning};
use crate::types::key_groups::Rules;
use crate::types::level::{self, FeatureLevel};
use crate::types::{ClusterId, Epoch, Error, Kind, Layout, NodeId, PartitionId, ReplicaId, Result};

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Who it is.
    pub node: NodeId,
    /// Where it is dialled, `host:port`.
    pub address: String,
    /// Its failure zone, if it has one.
    pub zone: Option<String>,
    /// Its share of the data, in thousandths.
    pub weight_milli: u32,
    /// Its replica of the metadata group.
    pub metadata: ReplicaId,
    /// Whether it is on its way out: it gets nothing more, and what it holds goes to others.
    pub leaving: bool,
    /// Whether it has been silent for so long that others take over what it holds.
    pub dead: bool,
}

impl Member {
    /// Whether it is neither leaving nor dead.
    pub fn stays(&self) -> bool {
        !self.leaving && !self.dead
    }
}

/// A replica on its way. At least one of the two is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The replica that comes.
    pub add: Option<Replica>,
    /// The replica that goes, once the other is there.
    pub remove: Option<Replica>,
    /// Whether the one that goes is damaged, and has lost what it promised: it must not run any more, so
    /// there is no way back.
    pub lost: bool,
}

impl Move {
    /// Whether it brings a replica to a node.
    pub fn leads_to(&self, node: NodeId) -> bool {
        self.add.is_some_and(|coming| coming.node == node)
    }
}

/// Everything that metadata decides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The cluster; 0 before its founding.
    pub cluster: ClusterId,
    /// What it was founded with.
    pub config: ClusterConfig,
    /// The members, by their ids.
    pub members: BTreeMap<NodeId, Member>,
    /// Who holds what.
    pub table: Table,
    /// The moves that have begun; at most one for each partition.
    pub moves: BTreeMap<PartitionId, Move>,
    /// The next replica id to be issued.
    pub(super) next_replica: u64,
    /// What may be changed while the cluster runs.
    pub tuning: Tuning,
    /// Nodes that were members once. None of them ever is again: what it promised has been forgotten.
    pub removed: BTreeSet<NodeId>,
    /// The moves that their partitions' groups may have followed, and since which epoch. Whether one has, only the
    /// group knows; so until it says so, such a move is neither made nor given up, and both count.
    pub bound: BTreeMap<PartitionId, Epoch>,
    /// The feature level. Stored in front of the rest, so that level 0 keeps its format.
    #[serde(skip)]
    pub level: FeatureLevel,
    /// The access policy. Stored after the rest, from level 2 on.
    #[serde(skip)]
    pub policy: Arc<Policy>,
    /// The replication factor and the splits. Stored after the policy, from level 6 on.
    #[serde(skip)]
    pub scale: Scale,
    /// The rules for key groups. Stored after that, from level 9 on.
    #[serde(skip)]
    pub key_groups: KeyGroups,
    /// The quotas. This and the next field are stored after that, from level 10 on.
    #[serde(skip)]
    pub quotas: Arc<Quotas>,
    /// When the last complete backup was taken, in Unix milliseconds.
    #[serde(skip)]
    pub last_backup_ms: Option<u64>,
    /// The ephemeral members. This and the next field are stored after that, from level 11 on.
    #[serde(skip)]
    pub ephemeral: Ephemeral,
    /// The latest scheduled backup.
    #[serde(skip)]
    pub backup: BackupAttempt,
}

impl State {
    /// The epoch of the map.
    pub fn epoch(&self) -> Epoch {
        self.table.epoch
    }

    /// Whether the cluster has been founded.
    pub fn founded(&self) -> bool {
        self.cluster != ClusterId::default()
    }

    /// The partitions.
    ///
    /// # Errors
    /// `Unavailable` until this node has applied the cluster's founding: `config` holds only defaults before that.
    pub fn layout(&self) -> Result<&Layout> {
        match self.founded() {
            true => Ok(&self.table.layout),
            false => Err(Error::new(
                Kind::Unavailable,
                "the node has not loaded the cluster metadata yet; retry later",
            )),
        }
    }

    /// The members that are to hold replicas, as the ring sees them.
    pub fn weighted(&self) -> Vec<Weighted> {
        let weighted = |member: &Member| Weighted {
            node: member.node,
            weight_milli: member.weight_milli,
            zone: member.zone.clone(),
        };
        self.storing().map(weighted).collect()
    }

    /// Whether a node is a member that is neither leaving nor dead.
    pub fn stays(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(Member::stays)
    }

    /// Whether a node has a replica of any partition, or is getting one.
    pub fn holds(&self, node: NodeId) -> bool {
        self.table.partitions.iter().any(|placed| placed.replica_on(node).is_some())
            || self.moves.values().any(|step| step.leads_to(node))
    }

    /// Whether a member is dead and has no replicas left. Such a member fails no check and blocks nothing.
    pub fn is_replaced(&self, member: &Member) -> bool {
        member.dead && !self.holds(member.node)
    }

    /// The members that have not been [replaced](State::is_replaced).
    pub fn active(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| !self.is_replaced(member))
    }

    /// How many replicas each partition is to have with the members there are. A dead one counts until it is replaced,
    /// so a death makes no group smaller. The exception is an ephemeral one during a drain, which it would block.
    pub fn replication_factor(&self) -> usize {
        let drains = || {
            self.members
                .values()
                .any(|it| !it.dead && self.is_draining(it.node) && self.holds(it.node))
        };
        let given_up = |member: &Member| member.dead && self.is_ephemeral(member.node) && drains();
        let staying = self.active().filter(|member| !member.leaving && !given_up(member));
        usize::from(self.scaling().replication_factor).min(staying.count())
    }

    /// How many replicas a partition has on members that are not dead.
    pub fn sound(&self, partition: PartitionId) -> usize {
        let placed = self.table.assignment(partition).into_iter().flat_map(|p| p.replicas.iter());
        let alive = |node| self.members.get(node).is_some_and(|member| !member.dead);
        placed.filter(|replica| alive(&replica.node)).count()
    }

    /// The replicas that a partition has once its move, if there is one, is done.
    pub fn destined(&self, partition: PartitionId) -> Vec<Replica> {
        let placed = self.table.assignment(partition);
        let mut replicas = placed.map(|placed| placed.replicas.clone()).unwrap_or_default();
        if let Some(Move { add, remove, .. }) = self.moves.get(&partition) {
            replicas.retain(|replica| Some(*replica) != *remove);
            replicas.extend(*add);
        }
        replicas
    }

    /// The sets of replicas of each of which a partition's group may need a majority now: those that are placed;
    /// and while its move is bound those that it leads to, and both together, since a leader that is to go stays
    /// in until the newcomer is.
    pub fn electorates(&self, partition: PartitionId) -> Vec<Vec<Replica>> {
        let placed = self.table.assignment(partition);
        let placed = placed.map(|placed| placed.replicas.clone()).unwrap_or_default();
        if !self.bound.contains_key(&partition) {
            return vec![placed];
        }
        let destined = self.destined(partition);
        let mut both = placed.clone();
        both.extend(destined.iter().filter(|replica| !placed.contains(replica)));
        vec![placed, destined, both]
    }

    /// The replica of a partition that a node is to run: one on its way there, which may be to take the
    /// place of a damaged one, or else one that is placed there.
    pub fn hosted(&self, partition: PartitionId, node: NodeId) -> Option<ReplicaId> {
        let placed = self.table.assignment(partition).into_iter().flat_map(|p| p.replicas.iter());
        let step = self.moves.get(&partition);
        let coming = step.and_then(|step| step.add.as_ref());
        let lost = step.filter(|step| step.lost).and_then(|step| step.remove);
        let mut all = coming.into_iter().chain(placed.filter(|replica| Some(**replica) != lost));
        all.find(|replica| replica.node == node).map(|replica| replica.id)
    }

    /// Whether that replica was placed here once and has left: its id has been issued, and nothing runs
    /// under it any more. An old state never says so of a replica that is yet to come.
    pub fn retired(&self, partition: PartitionId, node: NodeId, replica: ReplicaId) -> bool {
        replica.0 < self.next_replica && self.hosted(partition, node) != Some(replica)
    }

    /// The metadata of a cluster that is yet to be founded, and will keep this policy, setting and rules.
    pub(crate) fn unfounded(policy: Policy, auto_split: bool, rules: Rules) -> State {
        let mut state =
            State { level: level::SUPPORTED, policy: Arc::new(policy), ..State::default() };
        state.scale.auto_split = Some(auto_split);
        state.key_groups = KeyGroups::restored(rules);
        state
    }

    /// The id that a founder's replica of a partition gets.
    pub(crate) fn founding_replica(partition: PartitionId) -> ReplicaId {
        ReplicaId(Metadata::FOUNDER.0 + 1 + u64::from(partition.0))
    }

    /// Makes one change, or says why not.
    pub(super) fn change(&mut self, change: Change) -> Decision {
        match change {
            Change::Found { cluster, config, founder } => self.found(cluster, config, founder, 0),
            Change::FoundAt { cluster, config, founder, level } => {
                self.found(cluster, config, founder, level)
            }
            Change::FoundSplitting { cluster, config, founder, level } => {
                if !self.founded() {
                    self.scale.auto_split.get_or_insert(true);
                }
                self.found(cluster, config, founder, level)
            }
            Change::FoundAuto { cluster, config, founder, level } => {
                // A restored cluster has the settings of its backup.
                if !self.founded() && self.scale.auto_split.is_none() {
                    (self.scale.auto_split, self.scale.auto_partitions) = (Some(true), true);
                }
                self.found(cluster, config, founder, level)
            }
            Change::Rescale { replication_factor, auto_split, split_size } => self
                .rescale(Rescale { replication_factor, auto_split, split_size })
                .map_or_else(|error| refused(error.kind(), error.message()), |()| Decision::Done),
            Change::RequestSplit { partition } => self.request_split(partition),
            Change::BeginSplit { partition } => self.begin_split(partition),
            Change::AdvanceSplit { partition, split, step } => {
                self.advance_split(partition, split, step)
            }
            Change::BeginDeclaration { rule } => self.begin_declaration(rule),
            Change::AdvanceDeclaration { id, next } => self.advance_declaration(id, next),
            Change::RateQuota { user, per_second } => self.set_rate_quota(user, per_second),
            Change::SizeQuota { prefix, bytes } => self.set_size_quota(prefix, bytes),
            Change::BackupDone { created_ms } => self.record_backup(created_ms),
            Change::Join { member, replaces } => self.join(member, replaces, 0),
            Change::JoinAt { member, replaces, level } => self.join(member, replaces, level),
            Change::JoinEphemeral { member, replaces, level } => {
                self.join_ephemeral(member, replaces, level)
            }
            Change::Reconfigure { node, zone, weight_milli, ephemeral } => {
                self.reconfigure(node, zone, weight_milli, ephemeral)
            }
            Change::Assign { node, role } => self.assign(node, role),
            Change::CancelLeave { node } => self.cancel_leave(node),
            Change::RemoveEmpty { node } => self.remove_empty(node),
            Change::BeginBackup { number, node, began_ms } => {
                self.begin_backup(number, node, began_ms)
            }
            Change::EndBackup { number, failure } => self.end_backup(number, failure),
            Change::Raise { level, members } => self.raise(level, &members),
            Change::Access { change, session_key } => {
                let allowed = level::require(self.level, level::ACCESS_CONTROL, "managing users");
                match allowed
                    .and_then(|()| Policy::clone(&self.policy).changed(change, session_key))
                {
                    Ok(policy) => {
                        self.policy = Arc::new(policy);
                        self.prune_quotas();
                        self.advance();
                        Decision::Done
                    }
                    Err(error) => refused(error.kind(), error.message()),
                }
            }
            Change::Readdress { node, address } => self.readdress(node, address),
            Change::BeginMove { partition, add, remove } => self.begin(partition, add, remove),
            Change::CommitMove { partition, step } => self.commit(partition, step),
            Change::Prefer { partition, node } => self.prefer(partition, node),
            Change::AbortMove { partition, step } => self.abort(partition, step),
            Change::Confirm { partition, step, destined } => {
                self.confirm(partition, step, &destined)
            }
            Change::Replace { partition, replica } => self.replace(partition, replica),
            Change::Leave { node } => self.leave(node),
            Change::Remove { node } => self.remove(node),
            Change::Mark { node, dead } => self.mark(node, dead),
            Change::Tune { change } => self.tune(change),
            Change::Bind { partition, step, destined } => self.bind(partition, step, &destined),
            Change::Release { partition, bound } => self.release(partition, bound),
        }
    }

    fn found(
        &mut self,
        cluster: ClusterId,
        config: ClusterConfig,
        founder: NewMember,
        level: FeatureLevel,
    ) -> Decision {
        if self.founded() {
            return match self.cluster == cluster {
                true => Decision::Done,
                false => refused(Kind::WrongCluster, "the cluster is already bootstrapped"),
            };
        }
        if let Err(error) = config.validate() {
            return refused(error.kind(), error.message());
        }
        let node = founder.node;
        self.cluster = cluster;
        self.level = level;
        self.table = Table::empty(config.partitions);
        self.table.layout.rules = self.key_groups.rules.clone();
        self.table.layout.auto = self.scale.auto_partitions;
        self.config = config;
        // The founder's metadata replica is the first of all: it exists before there is anybody who
        // could issue its id.
        self.next_replica = State::founding_replica(PartitionId(self.config.partitions)).0;
        self.members.insert(node, founder.into_member(Metadata::FOUNDER));
        for partition in 0..self.config.partitions {
            let id = State::founding_replica(PartitionId(partition));
            if let Some(assignment) = self.table.assignment_mut(PartitionId(partition)) {
                let replicas = vec![Replica { id, node }];
                *assignment = Assignment { replicas, preferred: Some(node) };
            }
        }
        self.advance();
        Decision::Done
    }

    fn tune(&mut self, change: Retune) -> Decision {
        match self.tuning.changed(&change) {
            Ok(tuning) if tuning == self.tuning => Decision::Done,
            Ok(tuning) => {
                self.tuning = tuning;
                self.advance();
                Decision::Done
            }
            Err(error) => refused(error.kind(), error.message()),
        }
    }

    pub(super) fn issue(&mut self) -> ReplicaId {
        let id = ReplicaId(self.next_replica);
        self.next_replica += 1;
        id
    }

    pub(super) fn advance(&mut self) {
        self.table.epoch = Epoch(self.table.epoch.0 + 1);
    }
}

pub(super) fn refused(kind: Kind, message: &str) -> Decision {
    Decision::Refused { code: kind.code(), message: message.to_owned() }
}

#[cfg(test)]
#[path = "state_test.rs"]
pub(super) mod tests;
