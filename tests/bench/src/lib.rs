//! Shared benchmark code: load generators, statistics and pass/fail checks.
//!
//! Each program in `src/bin` compares two things in one run on one machine and prints both and their ratio,
//! since only ratios mean something elsewhere. Where the ratio has a target, the program fails if it is missed:
//! `make measure` runs all of those, `make measure-quick` the shorter ones. `compare` puts the same load on
//! distkv and on etcd: that is `make bench`. And `placement` compares nothing and starts nothing: it computes
//! what clusters of up to 1,000 nodes cost, and `make placement` runs it.

// The whole crate measures: whatever goes wrong here is a failed run.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout)]
#![allow(clippy::indexing_slicing)]

mod calls;
mod latency;
pub mod turns;
mod verdict;
mod writers;

pub use calls::{Calling, Calls, Phase};
pub use cluster::{disk, memory, peak_memory, processor, written};
pub use latency::Latencies;
pub use verdict::Verdict;
pub use writers::{Pace, Running, Writers, Written};
