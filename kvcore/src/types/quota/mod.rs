//! Memory quotas and rate limits.
//!
//! - `share`: one caller's share of a limit.
//! - `budget`: a quota on bytes in flight.
//! - `rate_limit`: a token bucket.
//! - `log_limit`: a rate limit for log lines.

pub mod budget;
pub(crate) mod log_limit;
pub(crate) mod rate_limit;
pub mod share;
