//! The transport: gRPC over HTTP/2.
//!
//! An accepted or dialed connection yields a stream and a sink of packets. Links depend only on
//! those, so another transport or a simulated network can replace this one. Connections use bounded
//! flow-control windows and `TCP_NODELAY`. They are built on hyper directly, not on tonic's servers
//! and channels, to control keepalive pings.
//!
//! - `client` dials a `socket`, and `dns` resolves host names.
//! - `listener` accepts connections and authenticates their requests, which `server` serves.
//! - `connection` and `connection_limit` enforce timeouts and limits on connections.
//! - `services` implements the public RPCs, `admission` their admission control, and `status` their
//!   errors.
//! - `framing` encodes and decodes the packets of links.
//! - `gzip` decompresses requests, and `decode` limits the memory for decoding a message.
//! - `keepalive` detects silent peers.
//! - `sending` keeps memory reserved until a message is sent.

use futures::channel::mpsc;
use futures::stream::BoxStream;
use kvcore_types::{Result, limits};

use super::link::send_queue::PacketStream;
use super::message::Packet;

mod admission;
pub(super) mod client;
mod connection;
mod connection_limit;
pub(super) mod decode;
mod dns;
pub(super) mod framing;
mod gzip;
mod keepalive;
mod listener;
mod sending;
pub(super) mod server;
mod services;
mod socket;
mod status;

pub(super) use connection::LinkGuard;
pub use dns::Resolver;
pub(super) use dns::host;
pub(super) use listener::Transport;

/// Packets to the peer. The streams are sent one after another.
pub(super) type Outgoing = mpsc::Sender<PacketStream>;
/// Packets from the other side.
pub(super) type Incoming = BoxStream<'static, Result<Packet>>;

/// The flow-control window is the in-flight byte limit divided by this, clamped to `WINDOW_BOUNDS`.
const WINDOW_DIVISOR: usize = 16;
const WINDOW_BOUNDS: [u32; 2] = [1024 * 1024, 16 * 1024 * 1024];
/// The largest HTTP/2 frame. A ping waits for no more than one of them.
const HTTP_FRAME: u32 = 128 * 1024;
/// One message plus framing.
const MAX_PACKET_BYTES: usize = limits::MESSAGE_BYTES + 512 * 1024;
/// The gRPC message prefix: a compression flag and a length.
const PREFIX: usize = 5;
/// The largest request to the health and reflection services, in bytes.
const MAX_AUXILIARY_BYTES: usize = 16 * 1024;

/// The flow-control window of each connection and stream.
pub(super) fn window(inflight_bytes: usize) -> u32 {
    let [min, max] = WINDOW_BOUNDS;
    u32::try_from(inflight_bytes / WINDOW_DIVISOR).unwrap_or(max).clamp(min, max)
}
