//! A duration given in seconds.

use std::str::FromStr;
use std::time::Duration;

use serde::Deserialize;

/// A time in seconds, 0.001 to 86400, perhaps with a fraction.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(try_from = "f64")]
pub struct Seconds(Duration);

impl From<Seconds> for Duration {
    fn from(seconds: Seconds) -> Duration {
        seconds.0
    }
}

impl TryFrom<f64> for Seconds {
    type Error = String;

    fn try_from(seconds: f64) -> Result<Seconds, String> {
        if !(0.001..=86_400.0).contains(&seconds) {
            return Err(format!("`{seconds}` is not a number of seconds from 0.001 to 86400"));
        }
        Ok(Seconds(Duration::from_secs_f64(seconds)))
    }
}

impl FromStr for Seconds {
    type Err = String;

    fn from_str(text: &str) -> Result<Seconds, String> {
        let seconds: f64 =
            text.parse().map_err(|_| format!("`{text}` is not a number of seconds"))?;
        Seconds::try_from(seconds)
    }
}
