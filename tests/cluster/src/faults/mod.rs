//! Injected faults of clocks, networks and disks.

pub mod clock;
pub mod network;
pub mod power;
pub mod proxy;
pub mod store;
pub mod volume;
