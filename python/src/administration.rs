//! The status and cluster administration methods of `distkv.Client`.

use kvcore::api::{self, PartitionId};
use pyo3::prelude::*;

use crate::argument;
use crate::client::{Client, object};
use crate::convert;
use crate::errors::guard;
use crate::ring::{self, Newcomer, Wanted};

#[pymethods]
impl Client {
    /// What the node that answers knows of itself and its cluster.
    ///
    ///     >>> status = db.status()
    ///     >>> status.partitions, status.leaderless, status.stuck
    ///     (8, 0, ())
    fn status<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let show = |py: Python<'_>, status| object(py, convert::record(py, "Status", &status)?);
            self.call(py, api::Client::status, show)
        })
    }

    /// The members of the cluster, as the node that answers sees them.
    ///
    ///     >>> [member.state for member in db.members()]
    ///     ['up']
    fn members<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            self.call(py, api::Client::members, |py, members| {
                let members = members.iter().map(|member| convert::record(py, "Member", member));
                object(py, members.collect::<PyResult<Vec<_>>>()?)
            })
        })
    }

    /// Replicas and leaders per node, and the moves in progress, as the contacted node sees them.
    ///
    ///     >>> ring = db.ring()
    ///     >>> [load.replicas for load in ring.nodes], ring.moves
    ///     ([8], ())
    fn ring<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let show = |py: Python<'_>, ring| object(py, convert::record(py, "Ring", &ring)?);
            self.call(py, api::Client::ring, show)
        })
    }

    /// Which moves are to come; or would be, if `with_nodes` (of `Newcomer`) came and `without_nodes` (of
    /// ids) left. Changes nothing. NotFoundError for an id of no member.
    ///
    ///     >>> plan = db.plan(with_nodes=[distkv.Newcomer(weight=2.0)])
    ///     >>> len(plan.moves)
    ///     8
    #[pyo3(
        signature = (*, with_nodes=Vec::new(), without_nodes=Vec::new(), timeout=None),
        text_signature = "($self, *, with_nodes=(), without_nodes=(), timeout=None)"
    )]
    fn plan<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::with_nodes)] with_nodes: Vec<Newcomer>,
        #[pyo3(from_py_with = argument::without_nodes)] without_nodes: Vec<String>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let with = with_nodes.into_iter().map(api::Newcomer::from).collect();
            let without = without_nodes.iter().map(|node| ring::node_id(py, node));
            let without = without.collect::<PyResult<_>>()?;
            let show = |py: Python<'_>, plan| object(py, convert::record(py, "Plan", &plan)?);
            self.call(py, move |client| client.plan(with, without, options), show)
        })
    }

    /// Has a member leave: its replicas go to others, then it is removed from the cluster. Returns once
    /// that is decided; `ring` shows how far it is. NotFoundError for an id of no member.
    #[pyo3(signature = (node, *, timeout=None))]
    fn leave<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::node)] node: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let (node, options) = (ring::node_id(py, node)?, convert::options(py, timeout)?);
            self.call(py, move |client| client.leave(node, options), nothing)
        })
    }

    /// Removes a member that will not come back; others get its replicas. Refused, unless `force` is set,
    /// for a node that is up, and where the last copy of something or a majority would be lost.
    /// NotFoundError for an id of no member.
    #[pyo3(signature = (node, *, force=false, timeout=None))]
    fn remove<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::node)] node: &str,
        #[pyo3(from_py_with = argument::force)] force: bool,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let (node, options) = (ring::node_id(py, node)?, convert::options(py, timeout)?);
            self.call(py, move |client| client.remove(node, force, options), nothing)
        })
    }

    /// Has a partition, counted from 0, led by another one of the nodes that hold it. Returns once that
    /// is decided. NotFoundError if there is no such partition or the node does not hold it.
    #[pyo3(signature = (partition, node, *, timeout=None))]
    fn transfer<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::partition)] partition: i64,
        #[pyo3(from_py_with = argument::node)] node: &str,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let (node, options) = (ring::node_id(py, node)?, convert::options(py, timeout)?);
            let partition = PartitionId(convert::number(py, "partition", partition)?);
            self.call(py, move |client| client.transfer(partition, node, options), nothing)
        })
    }

    /// Raises the feature level, after all nodes were upgraded. Older versions can then neither join nor open the data.
    /// InvalidArgumentError while a member runs an older version, UnavailableError while one is down.
    #[pyo3(signature = (*, timeout=None))]
    fn finalize_upgrade<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            self.call(py, move |client| client.finalize_upgrade(options), nothing)
        })
    }

    /// Changes how eagerly the cluster moves replicas and what it takes for dead, as far as it is told;
    /// what it is then. `Tuning` says what each means. `move_rate` is an integer or a size such as "64MiB",
    /// and `dead_node_timeout` is seconds, a timedelta or text such as "5m".
    ///
    ///     >>> db.tune(moves_per_node=2).moves_per_node
    ///     2
    #[pyo3(signature = (
        *, moves_per_node=None, move_rate=None, paused=None, dead_node_timeout=None,
        max_dead_fraction=None, timeout=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn tune<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::moves_per_node)] moves_per_node: Option<i64>,
        #[pyo3(from_py_with = argument::move_rate)] move_rate: Option<i64>,
        #[pyo3(from_py_with = argument::paused)] paused: Option<bool>,
        #[pyo3(from_py_with = argument::dead_node_timeout)] dead_node_timeout: Option<f64>,
        #[pyo3(from_py_with = argument::max_dead_fraction)] max_dead_fraction: Option<f64>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options = convert::options(py, timeout)?;
            let wanted =
                Wanted { moves_per_node, move_rate, paused, dead_node_timeout, max_dead_fraction };
            let change = wanted.change(py)?;
            let show = |py: Python<'_>, tuning| object(py, convert::record(py, "Tuning", &tuning)?);
            self.call(py, move |client| client.tune(change, options), show)
        })
    }
}

fn nothing(py: Python<'_>, (): ()) -> PyResult<Py<PyAny>> {
    Ok(py.None())
}
