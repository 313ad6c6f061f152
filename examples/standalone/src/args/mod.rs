//! Arguments that several commands share.

pub mod consistency;
pub mod endpoints;
pub mod node_name;
pub mod seconds;
