//! Harness for cluster tests with real processes, sockets and disks.
//!
//! A test takes a [`TestEnv`]: a scratch directory and a permit that limits concurrent clusters. A [`TestNode`] is a
//! test node whose directory, address and flags survive restarts. Starting it runs `distkv` and waits for the
//! `ready` line; killing it sends SIGKILL. A [`Cluster`] groups test nodes and changes membership through the
//! public API. [`Cluster::wait_balanced`] waits until replicas and leaders are balanced.
//!
//! Workloads: a [`Load`] writes from several threads and records acknowledged writes, which must survive, in a
//! [`WriteLog`]. A [`Mix`] runs and verifies inserts, overwrites, deletes and reads, and an [`Application`]
//! all other operations. [`write_burst`] and [`Scanners`] overload a node with writes and scans.
//!
//! Faults: [`FaultyDisk`] (power loss, disk errors), [`Volume`] (full disk), [`Network`] (network partitions),
//! [`FakeClock`] (wall clock skew) and [`Proxy`] (lost responses).
//!
//! Checks: data is read back through a client, or from one node with [`Direct`]. [`record`] captures a
//! concurrent history, and [`check`] tests it for linearizability.
//!
//! Tests poll instead of sleeping. [`eventually`] retries until a deadline, then reports the last observation;
//! [`throughout`] asserts a condition for a period. On failure, each remaining process's stderr tail is printed.

// The whole crate is test code: whatever goes wrong here is a failed test.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stderr)]
#![allow(clippy::indexing_slicing)]

mod administration;
mod binary;
mod checks;
mod cli;
mod client;
mod cluster;
mod direct;
mod environment;
mod faults;
mod footprint;
mod node;
mod process;
mod reader;
mod tls;
mod wait;
mod workloads;

pub use binary::{binary, older};
pub use checks::linearizability::{Call, KEYS, Number, Operation, check};
pub use checks::recorder::{Keys, Mode, Progress, StopOnDrop, record};
pub use cli::{Lines, Output, Running, distkv, distkv_with};
pub use client::{connect, partition_keys, retrying_client};
pub use cluster::Cluster;
pub use direct::{Direct, system_env};
pub use environment::{TestEnv, unused_address};
pub use faults::clock::{FakeClock, client_with_wrong_clock};
pub use faults::network::Network;
pub use faults::power::FaultyDisk;
pub use faults::proxy::Proxy;
pub use faults::volume::Volume;
pub use footprint::{cpu_time, descriptors, disk, memory, peak_memory, threads, written};
pub use node::TestNode;
pub use process::{Exit, Process, Ready};
pub use reader::Reader;
pub use tls::Authority;
pub use wait::{ensure, eventually, throughout};
pub use workloads::application::{Application, Report};
pub use workloads::load::{Failed, Load, Plan, WriteLog, value_of};
pub use workloads::mix::{Mix, MixPlan, MixStats, is_expected};
pub use workloads::overload::{Outcomes, write_burst};
pub use workloads::scanners::Scanners;
