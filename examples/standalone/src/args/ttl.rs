//! A TTL given in seconds.

use std::time::Duration;

use kvcore::api::ttl_from_seconds;

/// Parses a positive number of seconds, which may have a fraction.
///
/// # Errors
/// Why the text is not a valid TTL.
pub fn parse(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().map_err(|_| format!("`{text}` is not a number of seconds"))?;
    ttl_from_seconds(seconds).map_err(|error| error.to_string())
}
