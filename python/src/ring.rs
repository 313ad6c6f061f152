//! Converts the arguments of placement and tuning operations.

use kvcore::api::{self, Error, Kind, NodeId, Retune};
use pyo3::prelude::*;

use crate::convert;
use crate::errors::{exception, raise};

/// Thousandths in one: the core counts parts of a whole in them.
const MILLI: f64 = 1000.0;

/// A node's id.
///
/// # Errors
/// `InvalidArgument` if it is not hexadecimal.
pub fn node_id(py: Python<'_>, given: &str) -> PyResult<NodeId> {
    raise(py, given.parse())
}

/// A node that is not there yet, from `distkv.Newcomer`.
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

/// What is to be tuned, as Python has it.
pub struct Wanted {
    pub moves_per_node: Option<i64>,
    pub move_rate: Option<i64>,
    pub paused: Option<bool>,
    pub dead_node_timeout: Option<f64>,
    pub max_dead_fraction: Option<f64>,
}

impl Wanted {
    /// What is to be tuned, as the core has it; there it is judged.
    ///
    /// # Errors
    /// `InvalidArgument` for what the core's types cannot hold.
    pub fn change(self, py: Python<'_>) -> PyResult<Retune> {
        let timeout = self.dead_node_timeout.map(|seconds| {
            let time = convert::seconds(py, "dead_node_timeout", seconds)?;
            Ok::<_, PyErr>(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
        });
        Ok(Retune {
            moves_per_node: convert::setting(py, "moves_per_node", self.moves_per_node)?,
            move_rate: convert::setting(py, "move_rate", self.move_rate)?,
            paused: self.paused,
            dead_node_timeout_ms: timeout.transpose()?,
            max_dead_milli: self.max_dead_fraction.map(|given| milli(py, given)).transpose()?,
        })
    }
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
