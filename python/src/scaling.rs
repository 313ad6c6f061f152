//! The methods of `distkv.Client` for partition splits and the replication factor.

use kvcore::api::{self, PartitionId, Rescale};
use pyo3::prelude::*;

use crate::client::{Client, object};
use crate::errors::guard;
use crate::ring::{self, Newcomer};
use crate::{argument, convert};

#[pymethods]
impl Client {
    /// The scaling settings, each partition with its load, and the running and waiting splits.
    ///
    ///     >>> status = db.scaling()
    ///     >>> status.roots, len(status.partitions), status.splits
    ///     (8, 8, ())
    #[pyo3(signature = (*, timeout=None))]
    fn scaling<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let show =
                |py: Python<'_>, status| object(py, convert::record(py, "ScalingStatus", &status)?);
            self.call(py, move |client| client.scaling(options), show)
        })
    }

    /// Changes the given settings, which `Scaling` describes, and returns the resulting ones. Replicas are then
    /// added or removed one at a time; `ring` shows progress. `split_size` is an integer or a size such as
    /// "1GiB". UnsupportedError below feature level 6.
    ///
    ///     >>> db.rescale(replication_factor=5, split_size="2GiB")
    ///     Scaling(replication_factor=5, auto_split=True, split_size=2147483648)
    #[pyo3(signature = (*, replication_factor=None, auto_split=None, split_size=None, timeout=None))]
    fn rescale<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::replication_factor)] replication_factor: Option<i64>,
        #[pyo3(from_py_with = argument::auto_split)] auto_split: Option<bool>,
        #[pyo3(from_py_with = argument::split_size)] split_size: Option<i64>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let change = change(py, replication_factor, auto_split, split_size)?;
            let show = |py: Python<'_>, now| object(py, convert::record(py, "Scaling", &now)?);
            self.call(py, move |client| client.rescale(change, options), show)
        })
    }

    /// Splits a partition in two. Returns once the request is committed; `scaling` shows progress. Does nothing
    /// if the partition has split already. Partitions cannot be merged. NotFoundError if there is no such
    /// partition, InvalidArgumentError if it cannot be split further, UnsupportedError below feature level 6.
    #[pyo3(signature = (partition, *, timeout=None))]
    fn split<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::partition)] partition: i64,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let partition = PartitionId(convert::number(py, "partition", partition)?);
            self.call(py, move |client| client.split(partition, options), |py, ()| Ok(py.None()))
        })
    }

    /// Like `plan`, but also assumes the given settings of `rescale`, and lists the splits that precede the
    /// moves. Changes nothing.
    ///
    ///     >>> plan = db.plan_scaling(with_nodes=[distkv.Newcomer()], replication_factor=2)
    ///     >>> len(plan.moves), plan.splits
    ///     (8, ())
    #[pyo3(
        signature = (
            *, with_nodes=Vec::new(), without_nodes=Vec::new(), replication_factor=None, auto_split=None,
            split_size=None, timeout=None
        ),
        text_signature = "($self, *, with_nodes=(), without_nodes=(), replication_factor=None, auto_split=None, \
                          split_size=None, timeout=None)"
    )]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn plan_scaling<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::with_nodes)] with_nodes: Vec<Newcomer>,
        #[pyo3(from_py_with = argument::without_nodes)] without_nodes: Vec<String>,
        #[pyo3(from_py_with = argument::replication_factor)] replication_factor: Option<i64>,
        #[pyo3(from_py_with = argument::auto_split)] auto_split: Option<bool>,
        #[pyo3(from_py_with = argument::split_size)] split_size: Option<i64>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let change = change(py, replication_factor, auto_split, split_size)?;
            let with = with_nodes.into_iter().map(api::Newcomer::from).collect();
            let without = without_nodes.iter().map(|node| ring::node_id(py, node));
            let without = without.collect::<PyResult<_>>()?;
            let show =
                |py: Python<'_>, plan| object(py, convert::record(py, "ScalingPlan", &plan)?);
            self.call(py, move |client| client.plan_scaling(with, without, change, options), show)
        })
    }
}

/// Converts the settings to the core's types. The core checks their ranges.
fn change(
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
