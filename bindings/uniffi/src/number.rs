//! Conversions between the core's numeric types and the `i64` and `f64` that are exported.

use std::fmt::Display;
use std::time::Duration;

use kvcore::api::{Error, Kind, Result};

/// A number of the core's; one that is too large, as none ever is, counts as the largest.
pub(crate) fn shown<T>(number: T) -> i64
where
    i64: TryFrom<T>,
{
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// A number for the core.
///
/// # Errors
/// `InvalidArgument` naming it, if the core's type cannot hold it; the core checks what lies within.
pub(crate) fn given<T: TryFrom<i64>>(name: &str, number: i64) -> Result<T> {
    T::try_from(number).map_err(|_| out_of_range(name, number))
}

/// A number for the core, if there is one.
///
/// # Errors
/// As [`given`].
pub(crate) fn given_if_any<T: TryFrom<i64>>(name: &str, number: Option<i64>) -> Result<Option<T>> {
    number.map(|number| given(name, number)).transpose()
}

/// A span of time in milliseconds.
///
/// # Errors
/// `InvalidArgument` naming it, if it is negative.
pub(crate) fn time(name: &str, milliseconds: i64) -> Result<Duration> {
    given(name, milliseconds).map(Duration::from_millis)
}

/// An optional span of time in milliseconds.
///
/// # Errors
/// As [`time`].
pub(crate) fn time_if_any(name: &str, milliseconds: Option<i64>) -> Result<Option<Duration>> {
    milliseconds.map(|milliseconds| time(name, milliseconds)).transpose()
}

/// A span of time in whole milliseconds, rounded up.
pub(crate) fn milliseconds(time: Duration) -> i64 {
    shown(time.as_nanos().div_ceil(1_000_000))
}

/// A part of a whole, in the thousandths that the core counts.
///
/// # Errors
/// `InvalidArgument` naming it, if it is negative, no number or beyond all reason.
pub(crate) fn thousandths(name: &str, part: f64) -> Result<u32> {
    let thousandths = (part * MILLI).round();
    if (0.0..=f64::from(u32::MAX)).contains(&thousandths) {
        return Ok(thousandths as u32);
    }
    Err(out_of_range(name, part))
}

/// A part of a whole, out of thousandths.
pub(crate) fn part(thousandths: u32) -> f64 {
    f64::from(thousandths) / MILLI
}

const MILLI: f64 = 1000.0;

fn out_of_range(name: &str, value: impl Display) -> Error {
    Error::new(Kind::InvalidArgument, "argument out of range")
        .with("argument", name)
        .with("value", value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_fit_is_refused_by_name() {
        assert_eq!(given::<u16>("partition", 4095).unwrap(), 4095);
        let error = given::<u16>("partition", -1).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument out of range argument=`partition` value=`-1`");
        assert!(time("timeout", -1).is_err());
        assert!(thousandths("max_dead_fraction", f64::NAN).is_err());
        assert_eq!(thousandths("max_dead_fraction", 0.5).unwrap(), 500);
    }

    #[test]
    fn the_largest_is_shown_as_the_largest() {
        assert_eq!(shown(17_u64), 17);
        assert_eq!(shown(u64::MAX), i64::MAX);
    }
}
