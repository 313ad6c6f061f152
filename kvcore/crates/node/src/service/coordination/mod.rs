//! TTLs, leases, locks and watches at a node. ADRs 0021 and 0022 describe the mechanisms.
//!
//! - `requests` validates and serves requests at a partition's leader, and `queues` serves claims and queue statistics there.
//! - `leases` runs the steps of a lease that span partitions.
//! - `sweeper` does the periodic work of the partitions that this node leads.
//! - `gateway` serves the public `Coordination` service, and `queue_gateway` the `Queues` service.

mod gateway;
pub(super) mod leases;
mod queue_gateway;
mod queues;
mod requests;
pub(crate) mod sweeper;

pub(super) use requests::{partition_of, read_ttls, serve, ttls};
