//! A TTL given in seconds or with units.

use std::time::Duration;

use kvcore::api::ttl_from_seconds;

/// Parses a positive number of seconds, or a duration such as `90m`.
///
/// # Errors
/// Why the text is not a valid TTL.
pub fn parse(text: &str) -> Result<Duration, String> {
    ttl_from_seconds(super::seconds::parse(text)?).map_err(|error| error.to_string())
}
