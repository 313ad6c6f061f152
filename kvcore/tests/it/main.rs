//! Integration tests with nodes in the test process. One binary, so that the core is linked once.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod access;
mod access_table;
mod backups;
mod caller_limits;
mod cluster;
mod conditions;
mod coordination_service;
mod disk_usage;
mod errors;
mod exactly_once;
mod expiry;
mod expiry_on_access;
mod follower_reads;
mod generated_clients;
mod grpc;
#[cfg(feature = "rocksdb")]
mod inspect;
mod key_groups;
mod lifecycle;
mod locks;
mod memory_limit;
mod metrics;
mod multi_key;
mod nodes;
mod protocol;
mod queue_worker;
mod queues;
mod queues_service;
mod read_batches;
mod read_only_transactions;
mod replacement;
mod replica_ids;
#[cfg(target_os = "linux")]
mod running_as_root;
mod shared_directory;
mod snapshots_service;
mod splits;
mod tls_cluster;
mod transaction_crashes;
mod transactions;
mod watches;
