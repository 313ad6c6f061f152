//! The commands that show and change the state of the cluster.

pub mod drain;
pub mod health;
pub mod leave;
pub mod plan;
pub mod remove;
pub mod ring;
pub mod split;
pub mod status;
pub mod transfer;
pub mod tune;
pub mod upgrade;
