//! Start-up, bootstrap, readiness and shutdown.
//!
//! - `start` starts the node, whose parts `assemble` builds, and `tasks` its background tasks. `running` stops it, and
//!   `storage` closes its storage. `listen` opens its ports.
//! - `bootstrap` joins or creates a cluster, among the nodes that `discovery` finds and `other_services` does not exclude.
//!   `joiner` and `contact` have the types that those share.
//! - `full_stop` upgrades a cluster that is too old for a rolling upgrade.
//! - `peers` chooses the addresses of an instance that has that setting.
//! - `archive` writes the archive, and claims it for a new cluster, whose storage `initial_state` fills.
//! - `waiting` reports what a start waits for, and `credentials` a secret or certificate that does not work.
//! - `settings` publishes and records the node's settings; `backups` takes the scheduled backups.
//! - `supervisor` owns the node. It rejoins an ephemeral one after a removal, and has it drain before it stops.
//! - `drain` moves the replicas of an ephemeral node away.
//! - `readiness` decides when the node has started and when it is ready. `pacing` delays that in a rolling update.
//! - `incarnation` detects rolled-back data directories and duplicate node ids.
//! - `rebuild` replaces a member whose directory is rolled back or corrupt.
//! - `recover` starts a node again that `distkv recover` has halted.
//! - `removal` stops serving after removal from the cluster or a fatal failure.

mod archive;
mod assemble;
mod backups;
pub(super) mod bootstrap;
mod contact;
mod credentials;
mod discovery;
pub(super) mod drain;
mod full_stop;
pub(super) mod incarnation;
mod initial_state;
mod joiner;
mod listen;
mod other_services;
mod pacing;
mod peers;
pub(super) mod readiness;
mod rebuild;
mod recover;
pub(super) mod removal;
pub(super) mod running;
mod settings;
mod start;
mod storage;
pub(super) mod supervisor;
mod tasks;
pub(super) mod waiting;
