//! A duration given in seconds or with units.

use std::str::FromStr;
use std::time::Duration;

use kvcore::api::parse_duration;

/// A duration of 0.001 to 86400 seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Seconds(Duration);

impl From<Seconds> for Duration {
    fn from(seconds: Seconds) -> Duration {
        seconds.0
    }
}

impl FromStr for Seconds {
    type Err = String;

    fn from_str(text: &str) -> Result<Seconds, String> {
        let seconds = parse(text)?;
        if !(0.001..=86_400.0).contains(&seconds) {
            return Err(format!("`{text}` is not a number of seconds from 0.001 to 86400"));
        }
        Ok(Seconds(Duration::from_secs_f64(seconds)))
    }
}

/// The seconds of a duration such as `1.5` or `250ms`. The caller checks the range, so a number may be negative or NaN.
///
/// # Errors
/// If the text is neither a number nor a duration.
pub fn parse(text: &str) -> Result<f64, String> {
    let seconds = text.parse().ok().or_else(|| Some(parse_duration(text)?.as_secs_f64()));
    seconds.ok_or_else(|| {
        format!("`{text}` is not a number of seconds or a duration such as 250ms, 5s, 10m (minutes) or 2months")
    })
}

/// Parses a duration that may be zero.
///
/// # Errors
/// If the text is not a duration, or is negative.
pub fn delay(text: &str) -> Result<Duration, String> {
    Duration::try_from_secs_f64(parse(text)?)
        .map_err(|_| "the duration is out of range (0 to 100 years)".into())
}
