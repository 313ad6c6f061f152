//! Recording and checking of operation histories.

pub mod history;
pub mod linearizability;
pub mod recorder;
