//! One description of each request, from which links, authorization, routing, metrics and the audit log take their rules.
//!
//! - `description` defines the properties of a request.
//! - `effects` classifies an operation's effect on each key.
//! - `table` describes every request. Its matches have no default arm and a [`Description`] has no default, so a
//!   new request does not compile until all of its properties are stated.

mod description;
mod effects;
mod table;

pub use description::{Audit, Description, Needs, Priority, Retry, Route};
pub use effects::{Effect, each_effect};
pub use table::{LABELS, describe, describe_execute, may_write, renews_cache_lease, weight};
