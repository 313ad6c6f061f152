//! The C ABI: `libdistkv.so`, `libdistkv.a` and, generated from here, `include/distkv.h`.
//!
//! Every export runs inside [`guard`] or [`unwind`], which convert panics to errors. It converts raw pointers with
//! [`handles`] and [`bytes`], calls `kvcore::api`, writes the result to an output argument, and returns null on
//! success. Exports contain no logic: the core defines each operation once for all languages.
//!
//! A handle is a slot ([`handles::Slot`]) that records the process that created it and is emptied by `close`. So
//! a call on a closed handle returns `Closed`, a call in a forked child returns `Forked` before it touches a
//! lock that a thread of the parent may hold, and a call in flight while another thread closes keeps its target
//! alive until it ends.
//!
//! Unsafe code is confined to `process`, `handles` and `bytes`. The other files allow `unsafe_code` only for the
//! `no_mangle` attribute; `tests/unsafe_code.rs` checks this.
//!
//! `calls` is generated from `bindings/api.rs`.
//!
//! The doc comments of the exports become the header, so write them for C programmers. `macros.h` is copied into
//! the header and holds what cannot be generated from Rust.
#![allow(non_camel_case_types, reason = "exported types use their C names")]

use distkv_allocator as _;

mod guard;
mod handles;
#[cfg(test)]
#[path = "outcome_test.rs"]
#[allow(unsafe_code)]
mod outcome;
mod process;
mod unwind;

// This order determines the header's. The blank lines stop rustfmt from sorting it.
pub mod version;

pub mod error;

pub mod bytes;

pub mod options;

pub mod bootstrap_options;
pub mod call_options;

pub mod node;

pub mod client;

pub mod update;

pub mod scan;
mod store;

pub mod answers;

pub mod many;

pub mod transaction;

pub mod commit;

pub mod snapshot;

pub mod key_parts;

pub mod ttl;

pub mod lease;

pub mod lock;

pub mod watch;

pub mod event;

pub mod election;

pub mod lock_options;

pub mod job;

pub mod worker;
pub mod worker_options;

#[cfg(test)]
#[allow(unsafe_code)]
mod administration_test;
pub mod calls;

pub mod scaling;

pub mod backup;

pub mod convert;

pub mod future;

pub mod log;
