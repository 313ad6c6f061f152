//! The record types that make up the cluster metadata. Field and variant order is part of the stored format.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvcore_types::key_groups::{Declaration, Rules};
use kvcore_types::{NodeId, PartitionId, ReplicaId};
use serde::{Deserialize, Serialize};

use crate::placement::Replica;

/// One member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub node: NodeId,
    /// Its advertised address, `host:port`.
    pub address: String,
    /// Its failure zone, if it has one.
    pub zone: Option<String>,
    /// Its share of the data, in thousandths.
    pub weight_milli: u32,
    /// Its replica of the metadata group.
    pub metadata: ReplicaId,
    /// Whether it is being decommissioned: it gets no new replicas, and its own are moved away.
    pub leaving: bool,
    /// Whether it has been unresponsive long enough for its replicas to be rebuilt elsewhere.
    pub dead: bool,
}

impl Member {
    /// Whether it is neither leaving nor dead.
    pub fn is_active(&self) -> bool {
        !self.leaving && !self.dead
    }
}

/// A replica move. At least one of `add` and `remove` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The replica to add.
    pub add: Option<Replica>,
    /// The replica to remove afterwards.
    pub remove: Option<Replica>,
    /// Whether the replica to remove is corrupt. It must not run again, so the move cannot be aborted.
    pub lost: bool,
}

impl Move {
    /// Whether the move adds a replica on `node`.
    pub fn adds_replica_on(&self, node: NodeId) -> bool {
        self.add.is_some_and(|incoming| incoming.node == node)
    }
}

/// The role of an ephemeral member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// It gets its share of the replicas.
    Storing,
    /// It forwards calls, and gets no replicas.
    Spare,
}

/// The ephemeral members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ephemeral {
    /// The current ones.
    pub roles: BTreeMap<NodeId, Role>,
    /// Those in `State::removed`, oldest first.
    pub(super) removed: VecDeque<NodeId>,
}

/// The replication and split metadata, from feature level 6 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scale {
    /// The settings that have been set.
    pub(super) replication_factor: Option<u8>,
    pub(super) auto_split: Option<bool>,
    pub(super) split_size: Option<u64>,
    /// The partitions that an operator has asked to split.
    pub requested: BTreeSet<PartitionId>,
    /// The splits in progress, by parent.
    pub splits: BTreeMap<PartitionId, Split>,
    /// See `Layout::auto`. Stored at the end of the state, from level 13 on.
    #[serde(skip)]
    pub auto_partitions: bool,
}

/// A split in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// Higher for each later split.
    pub id: ReplicaId,
    /// Whether the children have replaced the parent as leaves.
    pub sealed: bool,
}

/// A step of a split in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitStep {
    /// The parent's log has cancelled it.
    Cancelled,
    /// The parent's log has sealed it.
    Sealed,
    /// Both children have committed an entry, so the parent is no longer needed.
    Finished,
}

/// The key group metadata, from feature level 9 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGroups {
    /// The active rules.
    pub rules: Rules,
    /// For each rule, the last deadline of a command that was applied before it.
    pub(super) sessions_until_ms: Vec<u64>,
    /// The declaration in progress. It blocks new splits.
    pub declaration: Option<Declaration>,
}

impl KeyGroups {
    /// The initial value for a restored cluster.
    pub(super) fn restored(rules: Rules) -> KeyGroups {
        KeyGroups { sessions_until_ms: vec![0; rules.all().len()], rules, declaration: None }
    }

    /// Whether a command with this deadline may have been applied before its key got a rule.
    pub fn may_predate_rule(&self, key: &[u8], not_after_ms: u64) -> bool {
        let until = self.rules.find(key).and_then(|(index, _)| self.sessions_until_ms.get(index));
        until.is_some_and(|until| not_after_ms <= *until)
    }
}

/// All quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quotas {
    /// Operations per second on each node, by user.
    pub rates: BTreeMap<String, u32>,
    /// Bytes of keys and values, by prefix.
    pub sizes: BTreeMap<Vec<u8>, u64>,
    /// The size quotas that evict instead of refusing writes, each with its exempt prefixes, oldest first.
    #[serde(skip)]
    pub evicting: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
}

/// The latest attempt at a scheduled backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAttempt {
    /// Counts from 1; 0 before the first.
    pub number: u64,
    /// The member that runs the backup.
    pub node: NodeId,
    /// When it began, in Unix milliseconds.
    pub began_ms: u64,
    /// Whether its result is outstanding.
    pub running: bool,
    /// Whether the attempt before it was interrupted.
    pub repeated: bool,
    /// The error of the last finished attempt, if it failed.
    pub failure: Option<String>,
}
