//! Arguments that several commands share.

pub mod confirm;
pub mod consistency;
mod credentials;
pub mod endpoints;
pub mod environment;
pub mod fence;
pub mod leading;
pub mod node_name;
pub mod path;
pub mod rescale;
pub mod rows;
pub mod seconds;
pub mod ttl;
