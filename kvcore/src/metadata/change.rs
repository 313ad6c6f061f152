//! Metadata commands and their results.
//!
//! Both are sent between nodes, and commands are stored in logs, so variants and fields may only be
//! appended.

use serde::{Deserialize, Serialize};

use super::roles::Role;
use super::scaling::SplitStep;
use super::state::{Member, Move};
use crate::placement::Replica;
use crate::types::access::AccessChange;
use crate::types::config::{ClusterConfig, Retune};
use crate::types::key_groups::{Colocation, Stage};
use crate::types::level::FeatureLevel;
use crate::types::{ClusterId, Epoch, Error, Kind, NodeId, PartitionId, ReplicaId, Result};

/// A member-to-be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMember {
    /// Who it is.
    pub node: NodeId,
    /// Where it is dialled.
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

/// One change to the map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The first change of all: the cluster exists, with one member that holds everything.
    Found {
        /// The cluster's new id.
        cluster: ClusterId,
        /// What it is founded with.
        config: ClusterConfig,
        /// Its first member.
        founder: NewMember,
    },
    /// A node becomes a member.
    Join {
        /// The node.
        member: NewMember,
        /// The member whose place it takes: one that lost its data directory, at the same address.
        replaces: Option<NodeId>,
    },
    /// A member is dialled elsewhere from now on.
    Readdress {
        /// The member.
        node: NodeId,
        /// Its new address.
        address: String,
    },
    /// A replica sets out.
    BeginMove {
        /// Of which partition.
        partition: PartitionId,
        /// The node that is to get a new replica.
        add: Option<NodeId>,
        /// The replica that is to go.
        remove: Option<ReplicaId>,
    },
    /// A replica has arrived: its partition's group has the membership that the move asked for.
    CommitMove {
        /// Of which partition.
        partition: PartitionId,
        /// The move that is done.
        step: Move,
    },
    /// A partition prefers another of its nodes as leader.
    Prefer {
        /// Which partition.
        partition: PartitionId,
        /// Which node.
        node: NodeId,
    },
    /// A replica will not arrive: the node it was meant for is gone. Refused while the move is bound.
    AbortMove {
        /// Of which partition.
        partition: PartitionId,
        /// The move that is given up.
        step: Move,
    },
    /// Changes nothing: asks whether this is still how the map stands, before a group's membership is
    /// made to follow it.
    Confirm {
        /// Which partition.
        partition: PartitionId,
        /// The move under way.
        step: Option<Move>,
        /// The replicas it is to have.
        destined: Vec<Replica>,
    },
    /// A replica has lost what it promised, because its disk is damaged: another one takes its place, on
    /// the same node but under an id of its own.
    Replace {
        /// Of which partition.
        partition: PartitionId,
        /// The replica that is damaged.
        replica: ReplicaId,
    },
    /// A member is to leave: its replicas go to others, then it is removed.
    Leave {
        /// The member.
        node: NodeId,
    },
    /// A member is one no longer, whatever it holds. Its id never comes back.
    Remove {
        /// The member.
        node: NodeId,
    },
    /// A member has been silent for so long that others are to take over what it holds; or it is back.
    Mark {
        /// The member.
        node: NodeId,
        /// Whether it counts as dead from now on.
        dead: bool,
    },
    /// What may be changed of the cluster while it runs.
    Tune {
        /// What is to change.
        change: Retune,
    },
    /// A move is still in force, and is bound from now on: its partition's group may be made to follow it.
    Bind {
        /// Of which partition.
        partition: PartitionId,
        /// The move.
        step: Move,
        /// The replicas the partition is to have.
        destined: Vec<Replica>,
    },
    /// A group has not followed its move, and nobody will have it do so before the move is bound anew.
    Release {
        /// Of which partition.
        partition: PartitionId,
        /// Since when the move was bound that this is said of.
        bound: Epoch,
    },
    /// `Found`, for a cluster that starts above level 0.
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
    /// `FoundAt` for a cluster whose partitions split by themselves. This and the later variants need level 6.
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
        /// Whether partitions split by themselves.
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
    /// Sets a user's request rate. This and the later variants need level 10.
    RateQuota {
        /// The user.
        user: String,
        /// Operations per second on each node; `None` removes the quota.
        per_second: Option<u32>,
    },
    /// Sets a prefix's size.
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
        /// Whether its disk ends with its instance.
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
    /// `FoundSplitting` with `partitions="auto"`. Needs level 13.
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
}

/// What a change came to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// It is so.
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
