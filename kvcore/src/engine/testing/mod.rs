//! Test support for the engines.

pub(super) mod conformance;
pub(super) mod conformance_runs;
pub(super) mod faulty;
