//! Conversions between the core's numeric types and the `i64` and `f64` that are exported.

use std::fmt::Display;
use std::time::Duration;

use kvcore::api::{Error, Kind, Result};

/// Converts an integer for export. It saturates, although no real value is that large.
pub(crate) fn to_i64<T>(number: T) -> i64
where
    i64: TryFrom<T>,
{
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Narrows an argument to the core's integer type.
///
/// # Errors
/// `InvalidArgument` if it does not fit. The core does any further range checks.
pub(crate) fn narrow<T: TryFrom<i64>>(name: &str, number: i64) -> Result<T> {
    T::try_from(number).map_err(|_| out_of_range(name, number))
}

/// Narrows an optional argument.
///
/// # Errors
/// As [`narrow`].
pub(crate) fn narrow_optional<T: TryFrom<i64>>(
    name: &str,
    number: Option<i64>,
) -> Result<Option<T>> {
    number.map(|number| narrow(name, number)).transpose()
}

/// Converts milliseconds to a duration.
///
/// # Errors
/// `InvalidArgument` if it is negative.
pub(crate) fn time(name: &str, milliseconds: i64) -> Result<Duration> {
    narrow(name, milliseconds).map(Duration::from_millis)
}

/// Converts optional milliseconds to a duration.
///
/// # Errors
/// As [`time`].
pub(crate) fn optional_time(name: &str, milliseconds: Option<i64>) -> Result<Option<Duration>> {
    milliseconds.map(|milliseconds| time(name, milliseconds)).transpose()
}

/// Converts a duration to whole milliseconds, rounded up.
pub(crate) fn milliseconds(time: Duration) -> i64 {
    to_i64(time.as_nanos().div_ceil(1_000_000))
}

/// Converts a fraction to thousandths, the core's unit.
///
/// # Errors
/// `InvalidArgument` if it is negative, NaN or too large.
pub(crate) fn thousandths(name: &str, fraction: f64) -> Result<u32> {
    let thousandths = (fraction * MILLI).round();
    if (0.0..=f64::from(u32::MAX)).contains(&thousandths) {
        return Ok(thousandths as u32);
    }
    Err(out_of_range(name, fraction))
}

/// Converts thousandths to a fraction.
pub(crate) fn fraction(thousandths: u32) -> f64 {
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
    fn out_of_range_errors_name_the_argument() {
        assert_eq!(narrow::<u16>("partition", 4095).unwrap(), 4095);
        let error = narrow::<u16>("partition", -1).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.message(), "argument out of range argument=`partition` value=`-1`");
        assert!(time("timeout", -1).is_err());
        assert!(thousandths("max_dead_fraction", f64::NAN).is_err());
        assert_eq!(thousandths("max_dead_fraction", 0.5).unwrap(), 500);
    }

    #[test]
    fn conversion_to_i64_saturates() {
        assert_eq!(to_i64(17_u64), 17);
        assert_eq!(to_i64(u64::MAX), i64::MAX);
    }
}
