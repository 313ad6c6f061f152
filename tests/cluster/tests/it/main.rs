//! Integration tests with real node processes. One binary, so that the core is linked once.
//!
//! Long scenarios are marked `#[ignore]`; `make test-full` runs them.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod arrivals;
mod backups;
mod bad_input;
mod blind;
mod bootstrap;
mod clocks;
mod command_line;
mod commands;
mod confirmation;
mod coordination;
mod copies;
mod counters;
mod cut_off;
mod damage;
mod data_directory;
mod dead;
mod disk_outages;
mod elastic;
mod failing_disk;
mod failover;
mod founding;
mod full_disk;
mod garbage;
mod growth;
mod identity;
mod import;
mod job_effects;
mod kill;
mod leader_location;
mod linearizability;
mod lock_command;
mod lock_outage;
mod mistakes;
mod moves;
mod newcomers;
mod paused;
mod power;
mod power_layer;
mod pressure;
mod queue_commands;
mod quiet;
mod readiness;
mod recovery;
mod removal;
mod runbook;
mod scaling;
mod shutdown;
mod snapshots;
mod soak;
mod stalled_disk;
mod syncs;
mod terminal;
mod ttl_commands;
mod upgrade;
mod watch_command;
