//! The cluster metadata and its state transitions. Pure: no I/O and no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvcore_types::config::{ClusterConfig, Rescale, Retune, Tuning};
use kvcore_types::key_groups::Rules;
use kvcore_types::level::{self, FeatureLevel};
use kvcore_types::{ClusterId, Epoch, Error, Kind, Layout, NodeId, PartitionId, ReplicaId, Result};
use serde::{Deserialize, Serialize};

use super::change::{Change, Decision, NewMember};
use super::policy::Policy;
use super::records::{BackupAttempt, Ephemeral, KeyGroups, Member, Move, Quotas, Scale};
use super::stops::Stop;
use crate::placement::{Assignment, Replica, Table, Weighted};

/// The first metadata replica has a fixed id, because it exists before ids can be issued.
pub(super) const FIRST_REPLICA: ReplicaId = ReplicaId(1);

/// The replicated cluster metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The cluster id; 0 before bootstrap.
    pub cluster: ClusterId,
    /// The settings fixed at bootstrap.
    pub config: ClusterConfig,
    /// The members, by their ids.
    pub members: BTreeMap<NodeId, Member>,
    /// The placement table.
    pub table: Table,
    /// The moves that have begun; at most one for each partition.
    pub moves: BTreeMap<PartitionId, Move>,
    /// The next replica id to be issued.
    pub(super) next_replica: u64,
    /// The runtime settings.
    pub tuning: Tuning,
    /// Former members. They cannot rejoin under the same id.
    pub removed: BTreeSet<NodeId>,
    /// The moves that their groups may already have applied, each with the epoch of its [`Change::Bind`].
    /// Such a *bound* move cannot be aborted, and both memberships count until it is committed or released.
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
    /// The machines of the members that have reported theirs. Stored after that, from level 14 on.
    #[serde(skip)]
    pub machines: BTreeMap<NodeId, u64>,
    /// The members' attributes, by member and tag. Stored after that, from level 15 on.
    #[serde(skip)]
    pub(super) attributes: BTreeMap<(NodeId, u32), Vec<u8>>,
    /// The cluster's last stop. Stored last, from level 19 on.
    #[serde(skip)]
    pub stop: Stop,
}

impl State {
    /// The version of the metadata.
    pub fn epoch(&self) -> Epoch {
        self.table.epoch
    }

    /// Whether the cluster has been bootstrapped.
    pub fn is_bootstrapped(&self) -> bool {
        self.cluster != ClusterId::default()
    }

    /// The partitions.
    ///
    /// # Errors
    /// `Unavailable` until this node has applied the bootstrap entry: `config` holds only defaults before that.
    pub fn layout(&self) -> Result<&Layout> {
        match self.is_bootstrapped() {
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
    pub fn is_active(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(Member::is_active)
    }

    /// The members' replicas of the metadata group, voters and learners.
    pub fn metadata_replicas(&self) -> impl Iterator<Item = Replica> {
        self.members.values().map(|member| Replica { id: member.metadata, node: member.node })
    }

    /// The member that has this replica of the metadata group.
    pub fn metadata_member(&self, replica: ReplicaId) -> Option<&Member> {
        self.members.values().find(|member| member.metadata == replica)
    }

    /// Whether two members are known to run on the same machine.
    pub fn share_machine(&self, one: NodeId, other: NodeId) -> bool {
        self.machines.get(&one).is_some_and(|machine| self.machines.get(&other) == Some(machine))
    }

    /// Whether a node has a replica of any partition, or is getting one.
    pub fn holds(&self, node: NodeId) -> bool {
        self.table.partitions.iter().any(|placed| placed.replica_on(node).is_some())
            || self.moves.values().any(|step| step.adds_replica_on(node))
    }

    /// Whether a member is dead and has no replicas left. Such a member fails no check and blocks nothing.
    pub fn is_replaced(&self, member: &Member) -> bool {
        member.dead && !self.holds(member.node)
    }

    /// The members that have not been [replaced](State::is_replaced).
    pub fn unreplaced(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| !self.is_replaced(member))
    }

    /// The replication factor, capped by the member count. A dead member counts until it is replaced, so that
    /// groups do not shrink. The exception is an ephemeral one during a drain, which it would block.
    pub fn replication_factor(&self) -> usize {
        let drains = || {
            self.members.values().any(|member| {
                !member.dead && self.is_draining(member.node) && self.holds(member.node)
            })
        };
        let excluded = |member: &Member| member.dead && self.is_ephemeral(member.node) && drains();
        let staying = self.unreplaced().filter(|member| !member.leaving && !excluded(member));
        usize::from(self.scaling().replication_factor).min(staying.count())
    }

    /// How many replicas a partition has on members that are not dead.
    pub fn live_replicas(&self, partition: PartitionId) -> usize {
        let placed = self.table.assignment(partition).into_iter().flat_map(|p| p.replicas.iter());
        let alive = |node| self.members.get(node).is_some_and(|member| !member.dead);
        placed.filter(|replica| alive(&replica.node)).count()
    }

    /// The replicas that a partition has once its move, if there is one, is done.
    pub fn target_replicas(&self, partition: PartitionId) -> Vec<Replica> {
        let placed = self.table.assignment(partition);
        let mut replicas = placed.map(|placed| placed.replicas.clone()).unwrap_or_default();
        if let Some(Move { add, remove, .. }) = self.moves.get(&partition) {
            replicas.retain(|replica| Some(*replica) != *remove);
            replicas.extend(*add);
        }
        replicas
    }

    /// The voter sets in which a partition's group may need a quorum: the current placement and, while a move
    /// is bound, the target set and their union (an outgoing leader stays until the new replica is a voter).
    pub fn voter_sets(&self, partition: PartitionId) -> Vec<Vec<Replica>> {
        let placed = self.table.assignment(partition);
        let placed = placed.map(|placed| placed.replicas.clone()).unwrap_or_default();
        if !self.bound.contains_key(&partition) {
            return vec![placed];
        }
        let target = self.target_replicas(partition);
        let mut both = placed.clone();
        both.extend(target.iter().filter(|replica| !placed.contains(replica)));
        vec![placed, target, both]
    }

    /// The replica of a partition that `node` should run. An incoming one takes precedence, since it may be
    /// replacing a corrupt one.
    pub fn hosted(&self, partition: PartitionId, node: NodeId) -> Option<ReplicaId> {
        let placed = self.table.assignment(partition).into_iter().flat_map(|p| p.replicas.iter());
        let step = self.moves.get(&partition);
        let incoming = step.and_then(|step| step.add.as_ref());
        let lost = step.filter(|step| step.lost).and_then(|step| step.remove);
        let mut all = incoming.into_iter().chain(placed.filter(|replica| Some(**replica) != lost));
        all.find(|replica| replica.node == node).map(|replica| replica.id)
    }

    /// Whether a replica's id has been issued but is no longer hosted on `node`. Never true of a replica that
    /// is newer than this state.
    pub fn retired(&self, partition: PartitionId, node: NodeId, replica: ReplicaId) -> bool {
        replica.0 < self.next_replica && self.hosted(partition, node) != Some(replica)
    }

    /// The metadata before bootstrap. Bootstrap keeps this policy, setting and rules.
    pub fn before_bootstrap(policy: Policy, auto_split: bool, rules: Rules) -> State {
        let mut state =
            State { level: level::SUPPORTED, policy: Arc::new(policy), ..State::default() };
        state.scale.auto_split = Some(auto_split);
        state.key_groups = KeyGroups::restored(rules);
        state
    }

    /// The id of a partition's first replica.
    pub fn bootstrap_replica(partition: PartitionId) -> ReplicaId {
        ReplicaId(FIRST_REPLICA.0 + 1 + u64::from(partition.0))
    }

    /// Applies or refuses one change. The planner applies its own to a copy.
    pub fn change(&mut self, change: Change) -> Decision {
        match change {
            // The `Found*` variants all bootstrap the cluster.
            Change::Found { cluster, config, founder: first_member } => {
                self.bootstrap(cluster, config, first_member, 0)
            }
            Change::FoundAt { cluster, config, founder: first_member, level } => {
                self.bootstrap(cluster, config, first_member, level)
            }
            Change::FoundSplitting { cluster, config, founder: first_member, level } => {
                if !self.is_bootstrapped() {
                    self.scale.auto_split.get_or_insert(true);
                }
                self.bootstrap(cluster, config, first_member, level)
            }
            Change::FoundAuto { cluster, config, founder: first_member, level } => {
                // A restored cluster has the settings of its backup.
                if !self.is_bootstrapped() && self.scale.auto_split.is_none() {
                    self.scale.auto_split = Some(true);
                    self.scale.auto_partitions = true;
                }
                self.bootstrap(cluster, config, first_member, level)
            }
            Change::Rescale { replication_factor, auto_split, split_size } => self
                .rescale(Rescale::new(replication_factor, auto_split, split_size))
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
            Change::EvictingQuota { prefix, bytes, keep, replace } => {
                self.set_evicting_quota(prefix, bytes, keep, replace)
            }
            Change::BackupDone { created_ms } => self.record_backup(created_ms),
            Change::Join { member, replaces } => self.join(member, replaces, 0),
            Change::JoinAt { member, replaces, level } => self.join(member, replaces, level),
            Change::JoinEphemeral { member, replaces, level } => {
                self.join_ephemeral(member, replaces, level)
            }
            Change::Reconfigure { node, zone, weight_milli, ephemeral } => {
                self.reconfigure(node, zone, weight_milli, ephemeral)
            }
            Change::SetMachine { node, machine } => self.set_machine(node, machine),
            Change::SetAttribute { node, tag, value } => self.set_attribute(node, tag, value),
            Change::Assign { node, role } => self.assign(node, role),
            Change::CancelLeave { node } => self.cancel_leave(node),
            Change::RemoveEmpty { node } => self.remove_empty(node),
            Change::BeginBackup { number, node, began_ms } => {
                self.begin_backup(number, node, began_ms)
            }
            Change::EndBackup { number, failure } => self.end_backup(number, failure),
            Change::JoinStop { node } => self.join_stop(node),
            Change::LeaveStop { node } => self.leave_stop(node),
            Change::CancelStop { number } => self.cancel_stop(number),
            Change::Raise { level, members } => self.raise_level(level, &members),
            Change::Access { change, session_key } => {
                let allowed = level::require(self.level, level::ACCESS_CONTROL, "managing users");
                match allowed
                    .and_then(|()| Policy::clone(&self.policy).changed(change, session_key))
                {
                    Ok(policy) => {
                        self.policy = Arc::new(policy);
                        self.prune_quotas();
                        self.bump_epoch();
                        Decision::Done
                    }
                    Err(error) => refused(error.kind(), error.message()),
                }
            }
            Change::Readdress { node, address } => self.readdress(node, address),
            Change::BeginMove { partition, add, remove } => self.begin_move(partition, add, remove),
            Change::CommitMove { partition, step } => self.commit_move(partition, step),
            Change::Prefer { partition, node } => self.prefer(partition, node),
            Change::AbortMove { partition, step } => self.abort_move(partition, step),
            Change::Confirm { partition, step, destined: target } => {
                self.confirm(partition, step, &target)
            }
            Change::Replace { partition, replica } => self.replace(partition, replica),
            Change::Leave { node } => self.leave(node),
            Change::Remove { node } => self.remove(node),
            Change::Mark { node, dead } => self.set_dead(node, dead),
            Change::Tune { change } => self.tune(change),
            Change::Bind { partition, step, destined: target } => {
                self.bind(partition, step, &target)
            }
            Change::Release { partition, bound } => self.release(partition, bound),
        }
    }

    fn bootstrap(
        &mut self,
        cluster: ClusterId,
        config: ClusterConfig,
        first_member: NewMember,
        level: FeatureLevel,
    ) -> Decision {
        if self.is_bootstrapped() {
            return match self.cluster == cluster {
                true => Decision::Done,
                false => refused(Kind::WrongCluster, "the cluster is already bootstrapped"),
            };
        }
        if let Err(error) = config.validate() {
            return refused(error.kind(), error.message());
        }
        let node = first_member.node;
        self.cluster = cluster;
        self.level = level;
        self.table = Table::empty(config.partitions);
        self.table.layout.rules = self.key_groups.rules.clone();
        self.table.layout.auto = self.scale.auto_partitions;
        self.config = config;
        self.next_replica = State::bootstrap_replica(PartitionId(self.config.partitions)).0;
        self.members.insert(node, first_member.into_member(FIRST_REPLICA));
        for partition in 0..self.config.partitions {
            let id = State::bootstrap_replica(PartitionId(partition));
            if let Some(assignment) = self.table.assignment_mut(PartitionId(partition)) {
                let replicas = vec![Replica { id, node }];
                *assignment = Assignment { replicas, preferred: Some(node) };
            }
        }
        self.bump_epoch();
        Decision::Done
    }

    fn tune(&mut self, change: Retune) -> Decision {
        match self.tuning.changed(&change) {
            Ok(tuning) if tuning == self.tuning => Decision::Done,
            Ok(tuning) => {
                self.tuning = tuning;
                self.bump_epoch();
                Decision::Done
            }
            Err(error) => refused(error.kind(), error.message()),
        }
    }

    pub(super) fn allocate_id(&mut self) -> ReplicaId {
        let id = ReplicaId(self.next_replica);
        self.next_replica += 1;
        id
    }

    pub(super) fn bump_epoch(&mut self) {
        self.table.epoch = Epoch(self.table.epoch.0 + 1);
    }
}

pub(super) fn refused(kind: Kind, message: &str) -> Decision {
    Decision::Refused { code: kind.code(), message: message.to_owned() }
}

#[cfg(test)]
#[path = "state_test.rs"]
pub(super) mod tests;
