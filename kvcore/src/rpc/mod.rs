//! RPC between processes.
//!
//! Two processes share one **link**: a long-lived bidirectional gRPC stream that carries packets of
//! frames. Either side may send requests, so two nodes need one connection, and a client is reached
//! over the one that it opened. Frames that are queued together share a packet, so a request takes
//! about 1/50 of the CPU time of a separate gRPC call. Snapshots use a second link to avoid
//! head-of-line blocking.
//!
//! # Request path
//!
//! A [`Peer`] names a process by node id or address. [`Peer::call`] gets its link from the
//! [`Pool`], which dials if there is none; calls queue meanwhile. The send queue has three priority
//! classes: elections, appends, then client requests. The writer sends up to 256 KiB of queued
//! frames and never waits for more. The receiver passes requests to the [`Handler`] in order and
//! runs the resulting futures concurrently. Replies are matched by call number.
//!
//! # Invariants
//!
//! - A link starts with a handshake. A peer of another cluster, or an unexpected node at an
//!   address, is refused.
//! - An unsent request fails with `Unavailable`, and a sent but unanswered one with `Timeout`, so
//!   the caller knows whether a retry is safe.
//! - Keepalive pings detect a silent node after 2 s of use. After a failed dial, calls fail fast
//!   for a short time.
//! - Queued bytes, requests and bytes in flight, pending calls and accepted connections are
//!   bounded; at a limit the error is `Overloaded`. The handshake has a timeout.
//! - Raft requests have their own memory quota, because client requests wait for them. Public RPCs
//!   have another, which covers requests and responses.
//!
//! # Files
//!
//! - `link` implements one link, `grpc` the transport, and `pool` all links of a process. Of these
//!   three, each imports only those before it.
//! - `handler` is the interface for requests over links, and `gateway` ([`Gateway`]) that for public
//!   RPCs.
//! - [`message`] and [`convert`] define the wire format, and `operation` describes each request.
//! - `cluster_time` estimates the members' clocks and the partitions' log times.
//! - `pacer` decides whether batches are pipelined; `when_woken` saves needless polls.
//! - `fuzzing` exposes the parsers to fuzz tests.

mod accepted;
mod cluster_time;
pub mod convert;
#[doc(hidden)]
pub mod fuzzing;
mod gateway;
mod grpc;
mod handler;
mod http;
mod link;
pub mod message;
pub(crate) mod operation;
pub(crate) mod pacer;
mod pool;
mod security;
pub(crate) mod waits;
mod when_woken;

pub use accepted::Accepted;
pub use cluster_time::ClusterTime;
pub use gateway::{Call, CoordinationGateway, Gateway, QueuesGateway, Reply};
pub(crate) use grpc::Resolver;
pub use handler::{Answer, Caller, Handler, Origin};
pub use http::Monitored;
pub use link::handshake::{Identity, Probed};
pub use pool::Pool;
pub use pool::incarnations::{Incarnations, PeerRecord, Rejection};
pub use pool::peer::Peer;
pub(crate) use pool::{slots::RelaysTo, spares::Spares};
pub(crate) use security::secret_ca_bundle;
pub use security::{Certificates, HostKey, HostKeys, Security};

// Released names.
pub use self::{
    CoordinationGateway as CoordinationFront, Gateway as Front, QueuesGateway as QueuesFront,
};
