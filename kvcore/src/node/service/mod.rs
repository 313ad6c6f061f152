//! Request handling.
//!
//! - `dispatch` receives requests from links and from the in-process client.
//! - `raft_messages` delivers messages between replicas.
//! - `kv` routes key-value requests, with `forwarding` to select a node and `replica_checks` for shared checks.
//! - `reads` serves single reads from a local replica, and `read_batch` batches of them.
//! - `transactions` runs two-phase commit.
//! - `backup` serves backups, and `restore` restores into a running cluster.
//! - `key_groups` declares rules, and `routes` builds the routing table for clients.
//! - `operator` serves the queries and actions of operators, `overview` the status page, and `ping` the pings of members.
//! - `fan_out` serves requests for a partition that has split.
//! - `gateway` serves the public gRPC API, with `typed_status` for status and `response_quota` for memory accounting.

mod audit;
mod authorization;
pub(super) mod backup;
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
pub(super) mod transactions;
mod typed_status;
