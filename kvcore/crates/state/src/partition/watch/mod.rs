//! Per-partition watches. ADR 0022 describes the mechanism.
//!
//! - `apply` journals the changes that match a subscription, and trims the journal. It is deterministic.
//! - `feed` is shared with readers: the subscriptions, the end of the journal, and the polls that wait there.
//! - `subscriptions`, `history`, `tail` and `filters` are its data structures. `format` is the stored format.
//! - `poll` serves subscriptions and polls at the leader, and ends unused subscriptions.
//!
//! The journal is replicated state, so a position means the same on every replica.

mod apply;
mod feed;
mod filters;
pub(super) mod format;
pub(super) mod history;
mod poll;
mod subscriptions;
mod tail;

pub(super) use apply::Journal;
pub(super) use feed::Feed;
pub use poll::Polled;
pub use poll::Subscribed;
