//! Integration tests with nodes in the test process. One binary, so that the core is linked once.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod access;
mod access_table;
mod backups;
mod cluster;
mod conditions;
mod coordination_service;
mod disk_usage;
mod errors;
mod expiry;
mod expiry_on_access;
mod full;
mod key_groups;
mod lifecycle;
mod locks;
mod many;
mod metrics;
mod nodes;
mod once;
mod plain;
mod protocol;
mod queue_worker;
mod queues;
mod queues_service;
mod read_batches;
mod read_only_transactions;
mod replacement;
mod replica_ids;
mod replicas;
mod secure;
mod shared;
mod shares;
mod splits;
mod stock_clients;
mod transaction_crashes;
mod transactions;
mod watches;
