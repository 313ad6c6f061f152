//! Request handling.
//!
//! - `dispatch` receives requests from links and from the in-process client, and `archive_gate` holds back replies after a final record.
//! - `raft_messages` delivers messages between replicas.
//! - `authorization` checks permissions, and `audit` logs administrative actions and denials.
//! - `join` admits nodes to the cluster.
//! - `kv` routes key-value requests, with `forwarding` to select a node and `replica_checks` for shared checks.
//! - `reads` serves single reads from a local replica, and `read_batch` batches of them.
//! - `local_reads` decides which lease reads this node serves itself, and `cache` serves those of partitions without a replica here.
//! - `transactions` runs two-phase commit, and `read_reservations` limits how long a reader blocks writers.
//! - `coordination` serves TTLs, leases, locks, queues and watches.
//! - `backup` serves backups, and `restore` restores into a running cluster.
//! - `snapshots` serves reads of one instant.
//! - `key_groups` declares rules, and `routes` builds the routing table for clients.
//! - `operator` serves the queries and actions of operators, `overview` the status page, and `ping` the pings of members.
//! - `fan_out` serves requests for a partition that has split.
//! - `gateway` serves the public gRPC API, with `typed_status` for status and `response_quota` for memory accounting.

mod archive_gate;
mod audit;
mod authorization;
pub(super) mod backup;
pub(super) mod cache;
pub(super) mod coordination;
pub(super) mod dispatch;
mod fan_out;
mod forwarding;
pub(super) mod gateway;
mod join;
pub(super) mod key_groups;
pub(super) mod kv;
mod local_reads;
pub(super) mod operator;
mod overview;
mod ping;
mod raft_messages;
mod read_batch;
mod read_reservations;
mod reads;
mod replica_checks;
pub(super) mod response_quota;
mod restore;
mod routes;
mod snapshots;
pub(super) mod transactions;
mod typed_status;
