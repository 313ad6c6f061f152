//! The protobuf types generated from `proto/distkv/v1`.
//!
//! A request is a variant of [`request::Body`], and a reply one of [`reply::Body`]. Every `bytes`
//! field is a slice of the packet that it arrived in. Copy it before storing it, or a small key
//! keeps a large packet in memory.

use std::time::Duration;

pub use wire::*;

/// The names and the comments are those of the `.proto` files, which also hold the documentation.
#[allow(missing_docs, clippy::all, clippy::unwrap_used, clippy::indexing_slicing)]
mod wire {
    include!(concat!(env!("OUT_DIR"), "/distkv.v1.rs"));
}

/// The encoded file descriptor set, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

impl Pong {
    /// The node's free disk space or memory.
    pub fn space(&self) -> u64 {
        if self.full { 0 } else { self.room.unwrap_or(self.memory_room) }
    }

    /// Whether the node has started less than `time` ago, so that it may be a script, or in a crash loop.
    pub fn is_newer(&self, time: Duration) -> bool {
        self.uptime_ms.is_some_and(|uptime| u128::from(uptime) < time.as_millis())
    }
}
