//! The protobuf types generated from `proto/distkv/v1`.
//!
//! A request is a variant of [`request::Body`], and a reply one of [`reply::Body`]. Every `bytes`
//! field is a slice of the packet that it arrived in. Copy it before storing it, or a small key
//! keeps a large packet in memory.

pub use wire::*;

/// The names and the comments are those of the `.proto` files, which also hold the documentation.
#[allow(missing_docs, clippy::all, clippy::unwrap_used, clippy::indexing_slicing)]
mod wire {
    include!(concat!(env!("OUT_DIR"), "/distkv.v1.rs"));
}

/// The encoded file descriptor set, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
