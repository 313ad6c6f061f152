//! Request handling.
//!
//! - `dispatch` receives requests from links and from the in-process client.
//! - `raft_messages` delivers those between replicas.
//! - `kv` executes or forwards key-value requests, and `replica_checks` holds the checks that they share.
//! - `reads` serves single reads from a local replica, and `read_batch` batches of them.
//! - `transactions` runs two-phase commit.
//! - `backup` serves backups and restores.
//! - `key_groups` declares rules, and `routes` builds the routing table for clients.
//! - `operator` serves the queries and actions of operators, `overview` the status page, and `ping` the pings of members.
//! - `gateway` serves the public gRPC API.
//! - `fan_out` serves requests that name a partition that has split.
//! - `typed_status` builds its status messages.
//! - `response_quota` accounts for the memory of its responses.

mod audit;
mod authorization;
mod backup;
pub(super) mod coordination;
pub(super) mod dispatch;
mod fan_out;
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
mod routes;
pub(super) mod transactions;
mod typed_status;
