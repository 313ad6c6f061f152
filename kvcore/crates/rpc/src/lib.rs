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
//! 1. A [`Peer`] names a process by node id or address (`pool/peer.rs`). [`Peer::call`] gets its link
//!    from the [`Pool`], which dials if there is none; calls queue meanwhile.
//! 2. The link numbers the call (`link/pending.rs`) and queues it in one of three priority classes:
//!    elections, appends, then client requests (`link/send_queue.rs`). `operation/table.rs` gives
//!    each request's priority.
//! 3. The writer sends up to 256 KiB of queued frames and never waits for more (`link/mod.rs`).
//! 4. The receiver reserves memory for each request, passes the requests to the [`Handler`] in
//!    order, and runs the resulting futures concurrently (`link/inbound.rs`).
//! 5. The reply returns over the same link, and is matched by its call number.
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
//! - `security` authenticates the peer of a connection, and `accepted` lists the accepted ones.
//! - `http` serves the status page, the metrics and the probes.
//! - [`message`] and [`convert`] define the wire format, and `operation` describes each request.
//! - `cluster_time` estimates the members' clocks and the partitions' log times.
//! - `pacer` decides whether batches are pipelined; `when_woken` saves needless polls.
//! - `waits` measures what a slow request has waited for.
//! - `fuzzing` exposes the parsers to fuzz tests.

mod accepted;
mod cluster_time;
pub mod convert;
pub mod fuzzing;
mod gateway;
mod grpc;
mod handler;
mod http;
mod link;
pub mod message;
pub mod operation;
pub mod pacer;
mod pool;
mod security;
pub mod waits;
mod when_woken;

pub use cluster_time::ClusterTime;
pub use gateway::{Call, CoordinationGateway, Gateway, QueuesGateway, Reply};
pub use grpc::Resolver;
pub use handler::{Answer, Caller, Handler, Origin};
pub use http::Monitored;
pub use http::answering_probes;
pub use link::handshake::{Identity, Probed};
pub use pool::Pool;
pub use pool::incarnations::{PeerRecord, Rejection};
pub use pool::peer::Peer;
pub use pool::slots::RelaysTo;
pub use pool::slots::Spares;
pub use security::secret_ca_bundle;
pub use security::{Certificates, HostKey, HostKeys, Security};
