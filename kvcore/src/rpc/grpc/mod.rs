//! The one place that knows the transport: gRPC over HTTP/2.
//!
//! A server takes links in, a client dials them; either way what comes out is a stream and a sink of
//! packets, and everything above works on those alone. So another transport, or a network made up for
//! a test, stands beside this folder and nothing else changes. Beside links a server takes plain calls, from
//! programs that know gRPC and nothing of us (`gate`, `plain`). What is chosen here: windows of
//! a size that memory has room for, pings that notice a silent peer (`pings`), no delay before small packets. For the sake
//! of the pings connections are made with hyper, on which tonic stands, and not with tonic's own servers and channels.

use futures::channel::mpsc;
use futures::stream::BoxStream;

use super::link::send_queue::Parcel;
use super::message::Packet;
use crate::types::{Result, limits};

mod admission;
pub(super) mod client;
mod connection;
mod connection_limit;
mod dns;
mod keepalive;
mod sending;
pub(super) mod server;
mod services;
mod status;

pub(super) use connection::Door;
pub(super) use dns::Names;

/// Packets to the other side. It takes the next one when the last has been taken off it.
pub(super) type Outgoing = mpsc::Sender<Parcel>;
/// Packets from the other side.
pub(super) type Incoming = BoxStream<'static, Result<Packet>>;

/// What may be under way, in bytes, before the other side has read it: one in so many bytes of the requests that
/// it holds at once, within these bounds.
const WINDOW_SHARE: usize = 16;
const WINDOWS: [u32; 2] = [1024 * 1024, 16 * 1024 * 1024];
/// The largest HTTP/2 frame. A ping waits for no more than one of them.
const HTTP_FRAME: u32 = 128 * 1024;
/// The largest packet: one message and what frames it.
const PACKET: usize = limits::MESSAGE_BYTES + 512 * 1024;

/// The window of each connection and stream of a process that holds requests of so many bytes at once.
pub(super) fn window(inflight_bytes: usize) -> u32 {
    let [least, most] = WINDOWS;
    u32::try_from(inflight_bytes / WINDOW_SHARE).unwrap_or(most).clamp(least, most)
}
