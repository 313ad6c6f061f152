//! The commands, grouped by what they act on.

pub mod cluster;
pub mod completion;
pub mod data;
pub mod incident;
pub mod man;
pub mod recovery;
pub mod security;
pub mod serve;
