//! Converts arguments and results between Python and the core.
//!
//! `value` has the basic conversions, and `buffer` the zero-copy ones. `argument` wraps them as pyo3 extractors, and
//! `exports` as Python functions. `settings` handles node and client keywords, and `ring` cluster-wide settings.

pub mod argument;
pub mod buffer;
pub mod exports;
pub mod ring;
pub mod settings;
mod value;

pub use value::*;
