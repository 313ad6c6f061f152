//! Memory quotas and rate limits.
//!
//! - `share`: one caller's share of a limit.
//! - `budget`: a quota on bytes in flight.
//! - `rate_limit`: a token bucket.
//! - `log_limit`: a rate limit for log lines.

pub(crate) mod budget;
pub mod log_limit;
pub mod rate_limit;
pub mod share;
