//! The core of distkv, a strongly consistent, distributed key-value store inside the process that uses it.
//!
//! Rust programs use the `distkv` crate. This one is the facade below it: its [`api`] is all that the bindings and the `distkv`
//! command see of the core. It adds what a library needs in another program's process, such as settings by name, threads of its
//! own, callbacks, and care for forks and exits.
//!
//! The store itself is in the internal crates `kvcore-*`, which `docs/architecture.md` introduces. They change in any release.

pub mod api;
