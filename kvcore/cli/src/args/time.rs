//! Parses the time of `--at`.

use std::time::SystemTime;

use kvcore::api;

pub fn parse(text: &str) -> Result<SystemTime, &'static str> {
    api::parse_time(text).ok_or("expected a time with its offset, such as 2030-01-31T09:30:00Z, \"2030-01-31 09:30:00 UTC\" or 2030-01-31T10:30:00+01:00, or \"15m ago\"")
}
