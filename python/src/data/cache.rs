//! The calls that only the cache adapters make.

use pyo3::prelude::*;

use crate::client::{Client, plain_object};
use crate::convert::{self, argument};
use crate::runtime::errors::guard;

#[pymethods]
impl Client {
    /// Adds to the integer between `before` and `after` in a value. Returns the sum, or None if the key is absent.
    fn _increment_within<'py>(
        &self,
        py: Python<'py>,
        key: &Bound<'py, PyAny>,
        by: i64,
        before: &Bound<'py, PyAny>,
        after: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let key = convert::bytes("key", key)?;
            let around = [convert::bytes("before", before)?, convert::bytes("after", after)?];
            self.call(py, move |client| client.increment_within(key, by, around), plain_object)
        })
    }

    /// Sets a size quota that evicts, except for the keys with a prefix in `keep`.
    fn _limit_cache<'py>(
        &self,
        py: Python<'py>,
        prefix: &Bound<'py, PyAny>,
        size: u64,
        keep: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let prefix = convert::bytes("prefix", prefix)?;
            let keep = argument::items("keep", keep, |prefix| convert::bytes("keep", prefix))?;
            self.call(
                py,
                move |client| client.limit_cache(prefix, size, keep),
                |py, ()| Ok(py.None()),
            )
        })
    }
}
