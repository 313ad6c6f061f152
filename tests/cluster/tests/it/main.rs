//! Integration tests with real node processes. One binary, so that the core is linked once.
//!
//! Long scenarios are marked `#[ignore]`; `make test-full` runs them.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod backups;
mod bad_input;
mod bootstrap;
mod clocks;
mod command_line;
mod commands;
mod confirmation;
mod coordination;
mod copied_directories;
mod corruption;
mod counters;
mod data_directory;
mod dead_nodes;
mod disk_outages;
mod failing_disk;
mod failover;
mod full_disk;
mod growth;
mod identity;
mod import;
mod interrupted_joins;
mod isolation;
mod job_effects;
mod joining;
mod kill;
mod leader_location;
mod linearizability;
mod lock_command;
mod lock_outage;
mod lost_responses;
mod malformed_traffic;
mod mistakes;
mod moves;
mod overload;
mod paused;
mod power;
mod power_shim;
mod queue_commands;
mod quiescence;
mod readiness;
mod rebalancing;
mod recovery;
mod removal;
mod runbook;
mod scaling;
mod shutdown;
mod snapshot_syncs;
mod snapshots;
mod soak;
mod stalled_disk;
mod support;
mod syncs;
mod terminal;
mod ttl_commands;
mod upgrade;
mod watch_command;
