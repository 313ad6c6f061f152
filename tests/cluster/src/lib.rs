//! Stories of whole clusters, told with real processes, real sockets and real disks.
//!
//! A story takes a [`Stage`]: a scratch directory, and one of the few permits that keep the machine
//! from running too many clusters at once. On the stage are [`Seat`]s. A seat is what a node keeps when
//! its process is killed: its directory, its address, its flags. Starting a seat runs the `distkv`
//! program there and waits for its `ready` line; killing it is a real SIGKILL. A [`Cluster`] is a few
//! seats that found each other. A [`Load`] writes from several threads and keeps a [`Ledger`] of what
//! was acknowledged, which is what must still be there after whatever the story does. Nodes come to a cluster,
//! leave it and are removed through the same calls that a program makes, and [`Cluster::wait_even`] says when
//! replicas and leaders are spread over them as they should be.
//!
//! A [`Mix`] does everything at once, new keys, overwrites, deletes and reads, and checks each answer. What is there in the
//! end is read through a client, or [`Direct`]ly from one node. For
//! what SIGKILL cannot show, a seat may be on a [`Power`] supply of its own, where the story cuts the power or
//! lets the disk fail, or on a [`Volume`], a small file system that it fills up, or on a [`Network`] from which it
//! cuts the node off, or go by a [`Calendar`] that the story sets wrong. Clients may reach it through a [`Proxy`], which loses some of what it answers.
//!
//! What is too much for a node comes as a [`workloads::overload`] of writes, or from [`Scanners`] who read everything again and again.
//!
//! What several callers see at once of a few keys is [`record`]ed, and [`check`] judges whether it can have happened
//! one after the other.
//!
//! Nothing here sleeps and hopes. Whatever a story waits for, it waits for with [`eventually`], which
//! asks again until the deadline, and then says what it waited for and what it saw last. That something does
//! not happen is asked [`throughout`] the time in which it would. When a story fails, every process still on stage adds the end of what it wrote to stderr.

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
mod wait;
mod workloads;

pub use binary::{binary, older};
pub use checks::linearizability::{Call, KEYS, Number, Operation, check};
pub use checks::recorder::{End, Keys, Mode, Progress, record};
pub use cli::{Ran, Running, distkv, distkv_with};
pub use client::{connect, partition_keys, patient};
pub use cluster::Cluster;
pub use direct::Direct;
pub use environment::{Stage, unused_address};
pub use faults::clock::Calendar;
pub use faults::network::Network;
pub use faults::power::Power;
pub use faults::proxy::Proxy;
pub use faults::volume::Volume;
pub use footprint::{descriptors, disk, memory, peak_memory, processor, threads, written};
pub use node::Seat;
pub use process::{Exit, Process, Ready};
pub use reader::Reader;
pub use wait::{eventually, throughout};
pub use workloads::load::{Failed, Ledger, Load, Plan, value_of};
pub use workloads::mix::{Figures, Mix, MixPlan, is_expected};
pub use workloads::overload::{Outcomes, storm};
pub use workloads::scanners::Scanners;
