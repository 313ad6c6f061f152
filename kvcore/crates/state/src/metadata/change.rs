//! Metadata commands and their results.
//!
//! Both are sent between nodes, and commands are stored in logs, so variants and fields may only be
//! appended.
//!
//! The `Found*` variants bootstrap ("found") a cluster, and `founder` is its first member. There are several
//! because each new bootstrap setting needed a new variant. The `moves` module explains bound moves.

use kvcore_types::access::AccessChange;
use kvcore_types::config::{ClusterConfig, Retune};
use kvcore_types::key_groups::{Colocation, Stage};
use kvcore_types::level::FeatureLevel;
use kvcore_types::{ClusterId, Epoch, Error, Kind, NodeId, PartitionId, ReplicaId, Result};
use serde::{Deserialize, Serialize};

use super::records::{Member, Move, Role, SplitStep};
use crate::placement::Replica;

/// A node that is joining the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMember {
    /// Its id.
    pub node: NodeId,
    /// Its advertised address.
    pub address: String,
    /// Its failure zone, if it has one.
    pub zone: Option<String>,
    /// Its share of the data, in thousandths.
    pub weight_milli: u32,
}

impl NewMember {
    pub(super) fn into_member(self, metadata: ReplicaId) -> Member {
        let NewMember { node, address, zone, weight_milli } = self;
        Member { node, address, zone, weight_milli, metadata, leaving: false, dead: false }
    }
}

/// A command that changes the cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Bootstraps the cluster at feature level 0, with one member that holds all partitions.
    Found {
        /// The cluster's new id.
        cluster: ClusterId,
        /// Its fixed settings.
        config: ClusterConfig,
        /// Its first member.
        founder: NewMember,
    },
    /// Adds a member.
    Join {
        /// The node.
        member: NewMember,
        /// A member at the same address that lost its data directory and is replaced.
        replaces: Option<NodeId>,
    },
    /// Changes a member's address.
    Readdress {
        /// The member.
        node: NodeId,
        /// Its new address.
        address: String,
    },
    /// Starts a replica move.
    BeginMove {
        /// The partition.
        partition: PartitionId,
        /// The node that gets a new replica.
        add: Option<NodeId>,
        /// The replica to remove.
        remove: Option<ReplicaId>,
    },
    /// Completes a move, once the partition's group has the target membership.
    CommitMove {
        /// The partition.
        partition: PartitionId,
        /// The move.
        step: Move,
    },
    /// Sets a partition's preferred leader.
    Prefer {
        /// The partition.
        partition: PartitionId,
        /// One of its nodes.
        node: NodeId,
    },
    /// Aborts a move whose target node is gone. Refused between `Bind` and `Release`.
    AbortMove {
        /// The partition.
        partition: PartitionId,
        /// The move.
        step: Move,
    },
    /// Checks that a placement is still current, before a group changes its membership. Changes nothing.
    Confirm {
        /// The partition.
        partition: PartitionId,
        /// The move in progress.
        step: Option<Move>,
        /// The target replica set.
        destined: Vec<Replica>,
    },
    /// Replaces a corrupt replica by one with a new id on the same node.
    Replace {
        /// The partition.
        partition: PartitionId,
        /// The corrupt replica.
        replica: ReplicaId,
    },
    /// Decommissions a member: its replicas are moved away, then it is removed.
    Leave {
        /// The member.
        node: NodeId,
    },
    /// Removes a member, even if it holds replicas. Its id cannot rejoin.
    Remove {
        /// The member.
        node: NodeId,
    },
    /// Marks an unresponsive member dead, so that its replicas are rebuilt elsewhere, or live again.
    Mark {
        /// The member.
        node: NodeId,
        /// Whether it counts as dead from now on.
        dead: bool,
    },
    /// Changes the runtime settings.
    Tune {
        /// The new values.
        change: Retune,
    },
    /// Checks that a move is current and binds it: the group may now apply it, so it cannot be aborted.
    Bind {
        /// The partition.
        partition: PartitionId,
        /// The move.
        step: Move,
        /// The target replica set.
        destined: Vec<Replica>,
    },
    /// Unbinds a move that the group has not applied, and will not apply until it is bound again.
    Release {
        /// The partition.
        partition: PartitionId,
        /// The epoch of the binding to release.
        bound: Epoch,
    },
    /// Bootstraps a cluster above feature level 0.
    FoundAt {
        /// The cluster's new id.
        cluster: ClusterId,
        /// Its fixed settings.
        config: ClusterConfig,
        /// Its first member.
        founder: NewMember,
        /// Its feature level.
        level: FeatureLevel,
    },
    /// `Join`, for a cluster above level 0.
    JoinAt {
        /// The node.
        member: NewMember,
        /// As in `Join`.
        replaces: Option<NodeId>,
        /// The level that the node was found to support. Refused if the cluster's is higher by now.
        level: FeatureLevel,
    },
    /// Raises the feature level. Refused if there is a member that is not listed.
    Raise {
        /// The new level.
        level: FeatureLevel,
        /// The members that have locked older versions out of their data directories.
        members: Vec<NodeId>,
    },
    /// Changes the access policy. From level 2 on.
    Access {
        /// The change.
        change: AccessChange,
        /// Random bytes, which a new user keeps.
        session_key: [u8; 16],
    },
    /// Bootstraps a cluster with automatic splits. This and the later variants need level 6.
    FoundSplitting {
        /// The cluster's new id.
        cluster: ClusterId,
        /// Its settings.
        config: ClusterConfig,
        /// Its first member.
        founder: NewMember,
        /// Its feature level.
        level: FeatureLevel,
    },
    /// Changes the settings for replication and splits.
    Rescale {
        /// The new replication factor.
        replication_factor: Option<u8>,
        /// Whether partitions split automatically.
        auto_split: Option<bool>,
        /// The size above which they do.
        split_size: Option<u64>,
    },
    /// Asks for a partition to be split when that is possible.
    RequestSplit {
        /// The partition.
        partition: PartitionId,
    },
    /// Places a partition's children on its nodes.
    BeginSplit {
        /// The parent.
        partition: PartitionId,
    },
    /// Records the progress of a split.
    AdvanceSplit {
        /// The parent.
        partition: PartitionId,
        /// The split's id.
        split: ReplicaId,
        /// What has happened.
        step: SplitStep,
    },
    /// Starts to declare a rule for key groups. This and the next variant need level 9.
    BeginDeclaration {
        /// The rule.
        rule: Colocation,
    },
    /// Records that all partitions have logged a declaration's stage, or that it is cancelled.
    AdvanceDeclaration {
        /// Its id.
        id: u64,
        /// Its next stage; `None` ends it.
        next: Option<Stage>,
    },
    /// Sets a user's request rate quota. This and the later variants need level 10.
    RateQuota {
        /// The user.
        user: String,
        /// Operations per second on each node; `None` removes the quota.
        per_second: Option<u32>,
    },
    /// Sets a prefix's size quota.
    SizeQuota {
        /// The prefix.
        prefix: Vec<u8>,
        /// Bytes of keys and values; `None` removes the quota.
        bytes: Option<u64>,
    },
    /// Records a complete backup.
    BackupDone {
        /// When it was taken, in Unix milliseconds.
        created_ms: u64,
    },
    /// `JoinAt` for an ephemeral node, which begins as a spare. This and the later variants need level 11.
    JoinEphemeral {
        /// The node.
        member: NewMember,
        /// As in `Join`.
        replaces: Option<NodeId>,
        /// As in `JoinAt`.
        level: FeatureLevel,
    },
    /// Records the settings with which a member now runs.
    Reconfigure {
        /// The member.
        node: NodeId,
        /// Its failure zone.
        zone: Option<String>,
        /// Its share of the data, in thousandths.
        weight_milli: u32,
        /// Whether its storage is lost when its instance terminates.
        ephemeral: bool,
    },
    /// Changes the role of an ephemeral member.
    Assign {
        /// The member.
        node: NodeId,
        /// Its new role.
        role: Role,
    },
    /// Undoes `Leave`.
    CancelLeave {
        /// The member.
        node: NodeId,
    },
    /// `Remove`, but only of a member that is leaving or dead, and holds no replica.
    RemoveEmpty {
        /// The member.
        node: NodeId,
    },
    /// Claims the next scheduled backup.
    BeginBackup {
        /// Refused unless it is one more than the latest attempt's.
        number: u64,
        /// The member that takes it.
        node: NodeId,
        /// Its wall clock, in Unix milliseconds.
        began_ms: u64,
    },
    /// Records the result of a scheduled backup.
    EndBackup {
        /// The attempt.
        number: u64,
        /// Why it failed, if it did.
        failure: Option<String>,
    },
    /// Bootstraps a cluster with automatic splits and `partitions="auto"`. Needs level 13.
    FoundAuto {
        /// The cluster's new id.
        cluster: ClusterId,
        /// Its settings.
        config: ClusterConfig,
        /// Its first member.
        founder: NewMember,
        /// Its feature level.
        level: FeatureLevel,
    },
    /// Records on which machine a member runs. Needs level 14.
    SetMachine {
        /// The member.
        node: NodeId,
        /// A hash of the kernel's boot id.
        machine: u64,
    },
    /// Sets or clears an attribute of a member. Needs level 15.
    SetAttribute {
        /// The member.
        node: NodeId,
        /// Which attribute. An unknown one is stored too.
        tag: u32,
        /// Its value; `None` clears it.
        value: Option<Vec<u8>>,
    },
    /// Sets a size quota that evicts. Needs level 18.
    EvictingQuota {
        /// The prefix.
        prefix: Vec<u8>,
        /// Bytes of keys and values.
        bytes: u64,
        /// Longer prefixes to exempt, besides those that the quota has already.
        keep: Vec<Vec<u8>>,
        /// Whether it may replace a quota that refuses writes.
        replace: bool,
    },
    /// Makes a member rely on the archive's final record, and begins a stop unless one is in progress. This and the later
    /// variants need level 19.
    JoinStop {
        /// The member.
        node: NodeId,
    },
    /// Undoes `JoinStop`. The stop continues until it is cancelled.
    LeaveStop {
        /// The member.
        node: NodeId,
    },
    /// Cancels a stop. Refused while a member that relies on it holds a replica.
    CancelStop {
        /// The next number. Nothing changes if the cluster has reached it.
        number: u64,
    },
}

/// The result of a [`Change`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// The change is in effect.
    Done,
    /// The node is a member, and this is its replica of the metadata group.
    Joined {
        /// The replica's id.
        metadata: ReplicaId,
    },
    /// Nothing was changed.
    Refused {
        /// The code of the error's kind.
        code: u32,
        /// The reason.
        message: String,
    },
}

impl Decision {
    /// A refusal as an error, anything else unchanged.
    ///
    /// # Errors
    /// The refusal.
    pub fn into_result(self) -> Result<Decision> {
        match self {
            Decision::Refused { code, message } => {
                Err(Error::new(Kind::from_code(code).unwrap_or(Kind::Internal), message))
            }
            other => Ok(other),
        }
    }
}
