//! Load generators.

pub mod application;
pub mod load;
pub mod mix;
pub mod overload;
pub mod scanners;
