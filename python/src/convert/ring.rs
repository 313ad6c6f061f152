//! Converts the arguments of placement and tuning operations.

use kvcore::api::{self, Error, Kind, Rescale, Retune};
use pyo3::prelude::*;

use crate::convert;
use crate::runtime::errors::exception;

/// The core stores fractions in thousandths.
const MILLI: f64 = 1000.0;

/// A hypothetical new node, from `distkv.Newcomer`.
#[derive(FromPyObject)]
pub struct Newcomer {
    weight: f64,
    zone: Option<String>,
}

impl From<Newcomer> for api::Newcomer {
    fn from(Newcomer { weight, zone }: Newcomer) -> api::Newcomer {
        api::Newcomer { weight, zone }
    }
}

/// Converts the settings to the core's types. The core checks their ranges.
pub fn retune(
    py: Python<'_>,
    moves_per_node: Option<i64>,
    move_rate: Option<i64>,
    paused: Option<bool>,
    dead_node_timeout: Option<f64>,
    max_dead_fraction: Option<f64>,
) -> PyResult<Retune> {
    let timeout = dead_node_timeout.map(|seconds| {
        let time = convert::seconds(py, "dead_node_timeout", seconds)?;
        Ok::<_, PyErr>(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
    });
    Ok(Retune {
        moves_per_node: convert::setting(py, "moves_per_node", moves_per_node)?,
        move_rate: convert::setting(py, "move_rate", move_rate)?,
        paused,
        dead_node_timeout_ms: timeout.transpose()?,
        max_dead_milli: max_dead_fraction.map(|fraction| milli(py, fraction)).transpose()?,
    })
}

/// Converts the settings to the core's types. The core checks their ranges.
pub fn rescale(
    py: Python<'_>,
    replication_factor: Option<i64>,
    auto_split: Option<bool>,
    split_size: Option<i64>,
) -> PyResult<Rescale> {
    let mut change = Rescale::default();
    change.replication_factor = convert::setting(py, "replication_factor", replication_factor)?;
    change.auto_split = auto_split;
    change.split_size = convert::setting(py, "split_size", split_size)?;
    Ok(change)
}

fn milli(py: Python<'_>, fraction: f64) -> PyResult<u32> {
    let milli = (fraction * MILLI).round();
    if (0.0..=f64::from(u32::MAX)).contains(&milli) {
        return Ok(milli as u32);
    }
    let error = Error::new(Kind::InvalidArgument, "setting out of range")
        .with("setting", "max_dead_fraction")
        .with("value", fraction);
    Err(exception(py, &error))
}
