//! `distkv.connect` and `distkv.open`, and the asyncio variants of these and of the node's methods.

use kvcore::api::{self, ClientOptions};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::client::Client;
use crate::cluster::node::Node;
use crate::connection::Connection;
use crate::convert::settings::{MEMORY, connect_settings, node_config, store_config};
use crate::convert::{self, argument};
use crate::runtime::bridge::Bridges;
use crate::runtime::errors::{guard, raise};
use crate::runtime::logs;
use crate::runtime::wait::wait;

/// Connects to a cluster through any of its members; the client finds the others itself.
///
/// endpoints: `HOST:PORT` of members, as a list or separated by commas. Or a URL, whose settings override
///     the keywords: `distkv://HOST:PORT,HOST:PORT?tls_dir=DIR`. Or a directory, which is opened as a shared
///     store: a `pathlib.Path`, or text that starts with `/`, `./`, `../` or `~/`. Or `:memory:`, for a new and
///     empty store that ends with the client, as in a test.
/// timeout: seconds, a timedelta or text such as "5s", for connecting and for each call without its own.
/// secret, secret_file: the cluster's secret, or a file with it; enables TLS, and gives full access.
/// tls_dir: a directory with `ca.crt`, `tls.crt` and `tls.key`; enables TLS.
/// tls_ca, tls_cert, tls_key: the same files, one by one.
/// token: a user's token, in place of a certificate; needs TLS.
/// cluster_name: refuse a cluster that has another name.
///
/// A directory and `:memory:` also take the keywords of `Node`. Any other client can be passed to a process pool,
/// unless it has a secret or a token as text: each process then connects once.
///
///     >>> with distkv.Node() as node, distkv.connect(node.address) as db:
///     ...     db.get("greeting")
#[pyfunction]
#[pyo3(signature = (endpoints, *, timeout=5.0, **settings))]
pub fn connect(
    py: Python<'_>,
    #[pyo3(from_py_with = argument::endpoints)] endpoints: String,
    #[pyo3(from_py_with = argument::connect_timeout)] timeout: f64,
    settings: Option<&Bound<'_, PyDict>>,
) -> PyResult<Client> {
    guard(py, || {
        let parsed = connect_settings(py, &endpoints, timeout, settings)?;
        let _source = logs::start(py)?;
        if endpoints == MEMORY {
            let config = memory_config(py, &parsed)?;
            let node = wait(py, || api::Node::start(config))?;
            return embedded_client(py, node, &parsed.client_options());
        }
        let origin = py
            .import("distkv._pickling")?
            .call_method1("origin", (&endpoints, timeout, settings))?;
        let client = wait(py, || parsed.connect(&endpoints))?;
        Ok(Client::new(Connection::remote(client)).with_origin(origin.unbind()))
    })
}

/// `connect` for an unpickled client, with the fields of its `origin`.
#[pyfunction]
pub fn connect_child(py: Python<'_>, origin: &Bound<'_, PyAny>) -> PyResult<Client> {
    guard(py, || {
        let (endpoints, timeout, settings): (String, f64, Bound<'_, PyDict>) = origin.extract()?;
        let parsed = connect_settings(py, &endpoints, timeout, Some(&settings))?;
        let _source = logs::start(py)?;
        let client = wait(py, || parsed.connect_child(&endpoints))?;
        Ok(Client::new(Connection::remote(client)).with_origin(origin.clone().unbind()))
    })
}

/// Opens a store in a directory: starts a node in this process, and returns a client of it. Closing the
/// client stops the node. Takes the same keywords as `Node`. Without TLS, its loopback port
/// serves only this OS user and root. There is no `timeout` keyword: pass one to each call.
///
/// shared: let several processes open the directory, each with `shared=True`. One runs the node, and
///     another takes over when it ends.
///
///     >>> with distkv.open("data") as db:
///     ...     revision = db.put("greeting", "hello")
///     >>> with distkv.open("data") as db:
///     ...     db.get("greeting")
///     b'hello'
#[pyfunction]
#[pyo3(signature = (path, *, shared=false, **settings))]
pub fn open(
    py: Python<'_>,
    #[pyo3(from_py_with = argument::path)] path: convert::PathArgument,
    #[pyo3(from_py_with = argument::shared)] shared: bool,
    settings: Option<&Bound<'_, PyDict>>,
) -> PyResult<Client> {
    guard(py, || {
        let config = store_config(py, path, settings)?;
        let _source = logs::start(py)?;
        if shared {
            let client = wait(py, || api::Client::open_shared(config))?;
            return Ok(Client::new(Connection::remote(client)));
        }
        let node = wait(py, || api::Node::start(config))?;
        embedded_client(py, node, &ClientOptions::default())
    })
}

fn memory_config(py: Python<'_>, settings: &api::Settings) -> PyResult<api::NodeConfig> {
    let mut settings = settings.clone();
    raise(py, settings.set("in_memory", true).and_then(|()| settings.node_config()))
}

fn remote_client(py: Python<'_>, client: api::Client) -> PyResult<Py<PyAny>> {
    Client::new(Connection::remote(client)).into_py_any(py)
}

/// Creates a client that owns the node.
fn embedded_client(py: Python<'_>, node: api::Node, options: &ClientOptions) -> PyResult<Client> {
    let connection = py.detach(|| {
        node.client_with_timeout(options.timeout).map(|client| Connection::embedded(client, node))
    });
    Ok(Client::new(raise(py, connection)?))
}

/// The asyncio variants of the module's functions and the node's methods. Each returns a future of the running event
/// loop. Keep this object alive until the future is done.
#[pyclass(frozen, module = "distkv._native")]
#[derive(Default)]
pub struct Awaited(pub Bridges);

impl Awaited {
    /// Like [`Bridges::begin`], and forwards log records until the result is converted.
    pub fn begin_with_logs<'py, T: Send + 'static>(
        &self,
        py: Python<'py>,
        start: impl FnOnce() -> api::Op<T> + Send,
        to_py: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let source = logs::start(py)?;
        self.0.begin(py, start, move |py, result| {
            let _source = source;
            to_py(py, result)
        })
    }
}

#[pymethods]
impl Awaited {
    #[new]
    fn new() -> Awaited {
        Awaited::default()
    }

    #[pyo3(signature = (endpoints, timeout, **settings))]
    fn connect<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::endpoints)] endpoints: String,
        #[pyo3(from_py_with = argument::connect_timeout)] timeout: f64,
        settings: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let settings = connect_settings(py, &endpoints, timeout, settings)?;
            if endpoints == MEMORY {
                let config = memory_config(py, &settings)?;
                let options = settings.client_options();
                let to_py = move |py: Python<'_>, node| {
                    embedded_client(py, node, &options)?.into_py_any(py)
                };
                return self.begin_with_logs(py, || api::Node::start(config), to_py);
            }
            let start = || settings.connect(&endpoints);
            self.begin_with_logs(py, start, remote_client)
        })
    }

    #[pyo3(signature = (path, *, shared=false, **settings))]
    fn open<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::path)] path: convert::PathArgument,
        #[pyo3(from_py_with = argument::shared)] shared: bool,
        settings: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let config = store_config(py, path, settings)?;
            if shared {
                let start = || api::Client::open_shared(config);
                return self.begin_with_logs(py, start, remote_client);
            }
            let start = || api::Node::start(config);
            self.begin_with_logs(py, start, |py, node| {
                embedded_client(py, node, &ClientOptions::default())?.into_py_any(py)
            })
        })
    }

    #[pyo3(signature = (data_dir, **settings))]
    fn node<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::data_dir)] data_dir: Option<convert::PathArgument>,
        settings: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let config = node_config(py, data_dir, settings)?;
            let start = || api::Node::start(config);
            self.begin_with_logs(py, start, |py, node| Node::new(node).into_py_any(py))
        })
    }

    fn status<'py>(&self, py: Python<'py>, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let node = node.running(py)?;
            let to_py =
                |py: Python<'_>, status| Ok(convert::record(py, "Status", &status)?.unbind());
            self.0.begin(py, move || node.status(), to_py)
        })
    }

    fn metrics<'py>(&self, py: Python<'py>, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let node = node.running(py)?;
            self.0.begin(py, move || node.metrics(), |py, text| text.into_py_any(py))
        })
    }

    fn drain<'py>(&self, py: Python<'py>, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let node = node.running(py)?;
            self.0.begin(py, move || node.drain(), |py, ()| Ok(py.None()))
        })
    }

    /// Cancelling the future does not stop the decommission.
    fn leave<'py>(&self, py: Python<'py>, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let node = node.running(py)?;
            self.0.begin(py, move || node.leave(), |py, ()| Ok(py.None()))
        })
    }

    fn departed<'py>(&self, py: Python<'py>, node: &Node) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let node = node.running(py)?;
            self.0.begin(py, move || node.departed(), |py, ()| Ok(py.None()))
        })
    }
}
