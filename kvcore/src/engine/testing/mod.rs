//! Test support for the engines.
//!
//! - `conformance`: the suite that every engine must pass.
//! - `conformance_runs`: its export and import tests.
//! - `faulty`: a wrapper that delays or rejects writes and imports.

pub(super) mod conformance;
pub(super) mod conformance_runs;
pub(super) mod faulty;
