//! Shared benchmark code: load generators, statistics and pass/fail checks.
//!
//! Most programs in `src/bin` measure a baseline in the same run, since only ratios carry over to other machines.
//! [`Verdict`] decides their exit code. `make bench NAME=list` lists the benchmarks.

// Any unexpected error should fail the run.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout)]
#![allow(clippy::indexing_slicing)]

mod calls;
mod latency;
pub mod turns;
mod verdict;
mod writers;

pub use calls::{MixedLoad, Phase, RunningLoad};
pub use cluster::{cpu_time, disk, memory, peak_memory, written};
pub use latency::Latencies;
pub use verdict::Verdict;
pub use writers::{LoadMode, RunningWriters, WriteStats, Writers};
