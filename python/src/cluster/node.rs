//! `distkv.Node`: one running member of a cluster, in this process.

use std::sync::Arc;

use kvcore::api::{self, Error, Kind, Result};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::client::Client;
use crate::connection::Connection;
use crate::convert::settings::node_config;
use crate::convert::{self, argument};
use crate::runtime::errors::{exception, guard, raise};
use crate::runtime::handle::{Handle, Resource, ensure_open, get};
use crate::runtime::logs;
use crate::runtime::wait::{wait, wait_for};

impl Resource for api::Node {
    const NAME: &'static str = "node";
    const STOPS_NODE: bool = true;

    fn close(&self) -> Result<()> {
        api::Node::close(self)
    }
}

/// A node: it holds replicas, votes, and serves clients. It runs until it is closed, until it and the clients
/// created from it are garbage collected, or until the interpreter exits.
///
/// The constructor returns once the node is a cluster member and can serve requests. Given addresses to `join` it
/// joins their cluster; given none it bootstraps one, or resumes the one in its data directory. A member needs
/// `data_dir`, or else `in_memory=True`; a bare `Node()` keeps its data in memory, for tests.
///
///     >>> with distkv.Node("n1") as first, distkv.Node("n2", join=[first.address]) as second:
///     ...     revision = first.client().put("greeting", "hello")
///     ...     second.client().get("greeting")
///     b'hello'
#[pyclass(frozen, module = "distkv", weakref)]
pub struct Node {
    handle: Arc<Handle<api::Node>>,
    id: String,
    cluster: String,
    address: String,
    http_address: Option<String>,
}

impl Node {
    /// Wraps a running node.
    pub fn new(node: api::Node) -> Node {
        Node {
            id: node.id().to_string(),
            cluster: node.cluster().to_string(),
            address: node.address(),
            http_address: node.http_address(),
            handle: Handle::new(node),
        }
    }

    /// The core's node.
    ///
    /// # Errors
    /// `ClosedError`.
    pub fn running(&self, py: Python<'_>) -> PyResult<api::Node> {
        get(py, &self.handle)
    }
}

#[pymethods]
impl Node {
    // `distkv._settings.describe` adds the keywords to the signature and the docstring.
    #[new]
    #[pyo3(signature = (data_dir=None, **settings))]
    fn start(
        py: Python<'_>,
        #[pyo3(from_py_with = argument::data_dir)] data_dir: Option<convert::PathArgument>,
        settings: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Node> {
        guard(py, || {
            let config = node_config(py, data_dir, settings)?;
            let _source = logs::start(py)?;
            Ok(Node::new(wait(py, || api::Node::start(config))?))
        })
    }

    /// The node's id: 16 hexadecimal digits, kept in its data directory.
    #[getter]
    fn id(&self) -> &str {
        &self.id
    }

    /// The id of the cluster it belongs to: 32 hexadecimal digits.
    #[getter]
    fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The `HOST:PORT` advertised to other nodes and clients.
    #[getter]
    fn address(&self) -> &str {
        &self.address
    }

    /// The `HOST:PORT` of `/metrics`, `/livez` and `/readyz`; None without `http_listen`.
    #[getter]
    fn http_address(&self) -> Option<&str> {
        self.http_address.as_deref()
    }

    /// Returns the node's metrics in the Prometheus text format.
    fn metrics(&self, py: Python<'_>) -> PyResult<String> {
        guard(py, || {
            let node = get(py, &self.handle)?;
            wait(py, move || node.metrics())
        })
    }

    /// Returns an in-process client of this node. Closing it leaves the node running.
    fn client(&self, py: Python<'_>) -> PyResult<Client> {
        guard(py, || {
            let node = get(py, &self.handle)?;
            let connection =
                py.detach(|| node.client().map(|client| Connection::in_process(client, node)));
            Ok(Client::new(raise(py, connection)?))
        })
    }

    /// Returns the status of the node and its cluster.
    fn status<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let node = get(py, &self.handle)?;
            let status = wait(py, move || node.status())?;
            convert::record(py, "Status", &status)
        })
    }

    /// Moves the replicas and the vote of an ephemeral node to other members, as `Client.drain` does.
    fn drain(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || {
            let node = get(py, &self.handle)?;
            wait(py, move || node.drain())
        })
    }

    /// Decommissions the node, and blocks until its replicas have moved to other nodes and it is removed. Close
    /// it afterwards. It can never rejoin; started with an empty directory, it is a new node.
    ///
    /// timeout: seconds to wait, then TimeoutError. None: no limit. After a timeout or Ctrl-C, the
    ///     node continues to leave.
    #[pyo3(signature = (*, timeout=None))]
    fn leave(
        &self,
        py: Python<'_>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<()> {
        guard(py, || {
            let timeout = convert::options(py, timeout)?.timeout;
            let node = get(py, &self.handle)?;
            if wait_for(py, timeout, move || node.leave())?.is_some() {
                return Ok(());
            }
            let error = Error::new(Kind::Timeout, "timed out waiting; the node is still leaving");
            Err(exception(py, &error.with("node", &self.id)))
        })
    }

    /// Waits until the node has left the cluster or was removed, at anyone's request, and returns whether that
    /// has happened. If so, close the node.
    ///
    /// timeout: seconds to wait, or 0 to poll. None: no limit.
    #[pyo3(signature = (*, timeout=None))]
    fn wait_departed(
        &self,
        py: Python<'_>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<bool> {
        guard(py, || {
            let timeout = convert::options(py, timeout)?.timeout;
            let node = get(py, &self.handle)?;
            Ok(wait_for(py, timeout, move || node.departed())?.is_some())
        })
    }

    /// Stops the node. Blocks until calls in flight have ended, all acknowledged writes are on disk and its
    /// threads have exited. Later calls raise ClosedError; closing twice is not an error.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        guard(py, || self.handle.close(py))
    }

    fn __enter__(slf: Py<Self>, py: Python<'_>) -> PyResult<Py<Self>> {
        guard(py, || ensure_open(py, &slf.get().handle).map(|()| slf))
    }

    #[pyo3(signature = (*_exception))]
    fn __exit__(&self, py: Python<'_>, _exception: &Bound<'_, PyAny>) -> PyResult<()> {
        self.close(py)
    }

    fn __repr__(&self) -> String {
        let closed = if self.handle.is_open() { "" } else { " closed" };
        let Node { id, cluster, address, .. } = self;
        format!("<distkv.Node id={id} address={address} cluster={cluster}{closed}>")
    }
}
