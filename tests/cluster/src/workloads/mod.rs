//! Load generators.

pub mod application;
pub mod load;
pub mod mix;
mod orders;
pub mod overload;
pub mod scanners;
