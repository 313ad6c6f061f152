//! A partition's own copy of the rules for key groups. ADR 0027 describes the protocol.
//!
//! - `apply` logs the stages of a declaration.
//! - `routing` rejects requests that were routed by outdated rules.
//!
//! Invariant: at any time at most one leaf accepts a write of a key, or reports it as absent.

pub(super) mod apply;
mod routing;
