//! Cluster metadata, that is, membership and replica placement.
//!
//! One small Raft group holds the metadata. Every node belongs to it and has a full copy: up to
//! five are voters, the rest are learners.
//!
//! - `state`, `members`, `moves`, `scaling`: the [`State`] (members, the placement table and its epoch, moves
//!   and splits in progress) and its transitions. `records` defines its parts.
//! - `roles`: ephemeral members and spares; `attributes`: tagged facts about members; `backups`: the latest scheduled backup.
//! - `stops`: the members that rely on the archive's final record.
//! - `key_groups`: the rules that place related keys together.
//! - `policy`: users, roles and token hashes; `access_list`: their listing for administrators.
//! - `quotas`: limits on request rates and sizes, and the time of the last backup.
//! - `settings`: the quotas and the tuning in a backup.
//! - `change`: a [`Change`] is the only way to alter the state, and results in a [`Decision`]. `encoding` serializes them.
//! - `apply`: applies committed changes, which `store` writes to the engine.
//! - `replica`: this node's replica of the group.
//! - `watch`: publishes the state to the rest of the node.
//!
//! The placement ring proposes moves, this group commits them, and the partitions' groups execute
//! them. All progress of a move is stored here, so a new leader resumes it after failover.

mod access_list;
mod apply;
mod attributes;
mod backups;
mod change;
mod encoding;
mod key_groups;
mod members;
mod moves;
mod policy;
mod quotas;
mod records;
mod replica;
mod roles;
mod scaling;
mod settings;
mod state;
mod stops;
mod store;
mod watch;

pub use access_list::{AccessList, Grant, RoleInfo, UserInfo};
pub use apply::state_machine;
pub use change::{Change, Decision, NewMember};
pub use policy::{Policy, Rights};
pub use records::{BackupAttempt, Member, Move, Quotas, Role, SplitStep};
pub use replica::{Metadata, MetadataOptions};
pub use state::State;
pub use stops::{Stop, is_stopping};
pub use store::{stored, write as write_state};
