//! The commands that find and stop the cause of an incident.

pub mod clients;
pub mod compact;
pub mod du;
pub mod leases;
pub mod locks;
pub mod quota;
pub mod top;
