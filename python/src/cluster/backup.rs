//! Backup, verification and restore: the methods of `distkv.Client`, and the functions that need no node.

use kvcore::api::{self, BackupInfo, BackupOptions, RestoreOptions};
use pyo3::prelude::*;

use crate::client::Client;
use crate::cluster::opening::Awaited;
use crate::convert::{self, PathArgument, argument};
use crate::runtime::errors::guard;
use crate::runtime::logs;
use crate::runtime::wait::wait;

#[pymethods]
impl Client {
    /// Writes a backup of the whole cluster at one instant, with its users and roles, and returns a `BackupInfo`.
    /// Writes pause briefly at the start. Leased keys, locks and elections are left out. The file gets its name only
    /// when it is complete and synced. Needs the role `admin` or `distkv:backup`.
    ///
    /// rate: the limit in uncompressed bytes per second, such as "64MiB"; 0 for none. Default: 100 MiB.
    /// timeout: seconds for each request, not for the whole backup.
    ///
    ///     >>> revision = db.put("greeting", "hello")
    ///     >>> db.backup("store.backup").keys
    ///     1
    #[pyo3(signature = (path, *, rate=None, timeout=None))]
    fn backup<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::path)] path: PathArgument,
        #[pyo3(from_py_with = argument::rate)] rate: Option<i64>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let mut options = BackupOptions::default();
            options.timeout = convert::options(py, timeout)?.timeout;
            if let Some(rate) = rate {
                options.rate = convert::number(py, "rate", rate)?;
            }
            self.call(py, move |client| client.backup(path.0, options), summary)
        })
    }

    /// Restores a backup file into this cluster, which must never have been written to, and returns a `BackupInfo`.
    /// The cluster may be in memory. The file is verified first. Other calls raise UnavailableError until the restore
    /// is complete; after an interruption, call this again. For administrators only.
    ///
    /// revision_floor: new revisions and fencing tokens are higher than this, and always higher than the backup's.
    /// keep_tokens: whether to restore the backup's access tokens, including any that have been revoked since. A backup
    ///     that has tokens is refused without it.
    /// timeout: seconds for each request, not for the whole restore.
    #[pyo3(signature = (path, *, revision_floor=0, keep_tokens=None, timeout=None))]
    fn restore<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::path)] path: PathArgument,
        #[pyo3(from_py_with = argument::revision_floor)] revision_floor: i64,
        #[pyo3(from_py_with = argument::keep_tokens)] keep_tokens: Option<bool>,
        #[pyo3(from_py_with = argument::timeout)] timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let mut options = restore_options(py, None, None, revision_floor, keep_tokens)?;
            options.timeout = convert::options(py, timeout)?.timeout;
            self.call(py, move |client| client.restore(path.0, options), summary)
        })
    }
}

/// Restores a backup file into a data directory, and returns a `BackupInfo`. A node started on the directory is the
/// first of a new cluster, which others join. On failure or interruption, what was written is removed.
///
/// partitions: their number. Default: the backup's.
/// replication_factor: default: the backup's.
/// revision_floor: new revisions and fencing tokens are higher than this, and always higher than the backup's.
/// keep_tokens: whether to restore the backup's access tokens, including any that have been revoked since. A backup
///     that has tokens is refused without it.
///
///     >>> revision = db.put("greeting", "hello")
///     >>> info = db.backup("store.backup")
///     >>> info = distkv.restore("store.backup", "restored")
///     >>> with distkv.open("restored") as restored:
///     ...     restored.get("greeting")
///     b'hello'
#[pyfunction]
#[pyo3(signature = (path, data_dir, *, partitions=None, replication_factor=None, revision_floor=0, keep_tokens=None))]
pub fn restore(
    py: Python<'_>,
    #[pyo3(from_py_with = argument::path)] path: PathArgument,
    #[pyo3(from_py_with = argument::data_dir)] data_dir: PathArgument,
    #[pyo3(from_py_with = argument::partitions)] partitions: Option<i64>,
    #[pyo3(from_py_with = argument::replication_factor)] replication_factor: Option<i64>,
    #[pyo3(from_py_with = argument::revision_floor)] revision_floor: i64,
    #[pyo3(from_py_with = argument::keep_tokens)] keep_tokens: Option<bool>,
) -> PyResult<Py<PyAny>> {
    guard(py, || {
        let options =
            restore_options(py, partitions, replication_factor, revision_floor, keep_tokens)?;
        let _source = logs::start(py)?;
        summary(py, wait(py, || api::restore(path.0, data_dir.0, options))?)
    })
}

/// Reads a backup file completely, checks it, and returns a `BackupInfo`. CorruptionError if it is truncated or
/// corrupt, InvalidArgumentError if it cannot be opened or is not a backup.
#[pyfunction]
pub fn verify_backup(
    py: Python<'_>,
    #[pyo3(from_py_with = argument::path)] path: PathArgument,
) -> PyResult<Py<PyAny>> {
    guard(py, || summary(py, wait(py, || api::verify_backup(path.0, None))?))
}

#[pymethods]
impl Awaited {
    #[pyo3(signature = (path, data_dir, partitions, replication_factor, revision_floor, keep_tokens))]
    #[expect(clippy::too_many_arguments, reason = "they are keywords in Python")]
    fn restore<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::path)] path: PathArgument,
        #[pyo3(from_py_with = argument::data_dir)] data_dir: PathArgument,
        #[pyo3(from_py_with = argument::partitions)] partitions: Option<i64>,
        #[pyo3(from_py_with = argument::replication_factor)] replication_factor: Option<i64>,
        #[pyo3(from_py_with = argument::revision_floor)] revision_floor: i64,
        #[pyo3(from_py_with = argument::keep_tokens)] keep_tokens: Option<bool>,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || {
            let options =
                restore_options(py, partitions, replication_factor, revision_floor, keep_tokens)?;
            self.begin_with_logs(py, || api::restore(path.0, data_dir.0, options), summary)
        })
    }

    fn verify_backup<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = argument::path)] path: PathArgument,
    ) -> PyResult<Bound<'py, PyAny>> {
        guard(py, || self.0.begin(py, || api::verify_backup(path.0, None), summary))
    }
}

fn restore_options(
    py: Python<'_>,
    partitions: Option<i64>,
    replication_factor: Option<i64>,
    revision_floor: i64,
    keep_tokens: Option<bool>,
) -> PyResult<RestoreOptions> {
    let mut options = RestoreOptions::default();
    options.partitions = convert::setting(py, "partitions", partitions)?;
    options.replication_factor = convert::setting(py, "replication_factor", replication_factor)?;
    options.revision_floor = convert::number(py, "revision_floor", revision_floor)?;
    options.choose_tokens(keep_tokens);
    Ok(options)
}

fn summary(py: Python<'_>, info: BackupInfo) -> PyResult<Py<PyAny>> {
    Ok(convert::record(py, "BackupInfo", &info)?.unbind())
}
