//! Converts the keywords of `Node`, `open` and `connect` using the core's table of settings.

use kvcore::api::{
    Location, NodeConfig, Setting, SettingScope, SettingType, SettingValue, Settings,
};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString, PyTuple};

use crate::convert::{self, PathArgument, argument};
use crate::runtime::errors::raise;

/// The `**settings` of a call.
type Keywords<'a, 'py> = Option<&'a Bound<'py, PyDict>>;

/// Keywords that reject `None`. For all others it selects the default.
const NOT_OPTIONAL: [&str; 5] = ["listen", "join", "bootstrap", "weight", "start_timeout"];

/// The hint for a `timeout` given to `Node` or `open`.
const NO_DEFAULT_TIMEOUT: &str = "only connect() sets a default timeout for calls: pass timeout= to each \
                                  call, or start_timeout= to limit the start of the node";

/// The name and help text of each setting in `scope`.
pub fn table(scope: SettingScope) -> Vec<(&'static str, String)> {
    Setting::all(scope)
        .map(|row| (row.name, format!("{}. Default: {}.", row.help, row.default)))
        .collect()
}

/// Builds a node's configuration.
///
/// # Errors
/// `TypeError` for an unknown keyword or a wrong type, `InvalidArgument` for a value out of range.
pub fn node_config(
    py: Python<'_>,
    data_dir: Option<PathArgument>,
    keywords: Keywords<'_, '_>,
) -> PyResult<NodeConfig> {
    let mut settings = parse(py, "Node", SettingScope::Node, keywords)?;
    raise(py, settings.set_some("data_dir", data_dir.map(|dir| dir.0)))?;
    drained_on_sigterm(py, raise(py, settings.node_config())?)
}

/// Builds the configuration for `open`.
///
/// # Errors
/// As [`node_config`].
pub fn store_config(
    py: Python<'_>,
    path: PathArgument,
    keywords: Keywords<'_, '_>,
) -> PyResult<NodeConfig> {
    let mut settings = parse(py, "open", SettingScope::Node, keywords)?;
    if path.0.as_os_str() == MEMORY {
        let message = "open takes a directory; use connect(\":memory:\") for a store in memory, or \"./:memory:\" for a directory with that name";
        raise(py, Err::<(), _>(kvcore::api::Error::invalid_argument(message)))?;
    }
    raise(py, settings.set("data_dir", path.0))?;
    drained_on_sigterm(py, raise(py, settings.store_config())?)
}

fn drained_on_sigterm(py: Python<'_>, options: NodeConfig) -> PyResult<NodeConfig> {
    if options.ephemeral {
        prepare_ephemeral(py)?;
    }
    Ok(options)
}

fn prepare_ephemeral(py: Python<'_>) -> PyResult<()> {
    crate::runtime::process_exit::enable();
    py.import("distkv._sigterm")?.call_method0("prepare")?;
    raise(py, crate::runtime::sigterm::before_open())
}

/// Whether opening the location starts an ephemeral node.
#[pyfunction]
pub fn is_ephemeral(location: &str) -> bool {
    Location::parse(location).is_ok_and(|location| location.is_ephemeral())
}

/// The location of a new store in this process's memory.
pub const MEMORY: &str = ":memory:";

/// Builds the settings of `connect`. A directory and [`MEMORY`] take those of a node too. It makes SIGTERM drain an ephemeral one.
///
/// # Errors
/// As [`node_config`]; those of the `signal` module.
pub fn connect_settings(
    py: Python<'_>,
    location: &str,
    timeout: f64,
    keywords: Keywords<'_, '_>,
) -> PyResult<Settings> {
    let has_node =
        location == MEMORY || Location::parse(location).is_ok_and(|parsed| parsed.is_directory());
    let scope = if has_node { SettingScope::Both } else { SettingScope::Client };
    let mut settings = parse(py, "connect", scope, keywords)?;
    raise(py, settings.set("timeout", convert::seconds(py, "timeout", timeout)?))?;
    if has_node && (is_ephemeral(location) || settings.may_be_ephemeral()) {
        prepare_ephemeral(py)?;
    }
    Ok(settings)
}

fn parse(
    py: Python<'_>,
    function: &str,
    scope: SettingScope,
    keywords: Keywords<'_, '_>,
) -> PyResult<Settings> {
    // The directory is a parameter of its own.
    let rows = || Setting::all(scope).filter(|row| row.name != "data_dir");
    let mut settings = Settings::new(scope);
    for (name, arg) in keywords.into_iter().flatten() {
        let name: String = name.extract()?;
        let Some(setting) = rows().find(|row| row.name == name) else {
            let known = rows().map(|row| row.name).collect::<Vec<_>>().join(", ");
            let hint = match name.as_str() {
                "timeout" => NO_DEFAULT_TIMEOUT.to_owned(),
                _ => format!("known settings: {known}"),
            };
            return Err(PyTypeError::new_err(format!(
                "{function}() got an unexpected keyword argument '{name}'; {hint}"
            )));
        };
        if arg.is_none() && !NOT_OPTIONAL.contains(&setting.name) {
            continue;
        }
        let value = extract(setting, &arg).map_err(|error| argument::named(py, &name, error))?;
        raise(py, settings.set(&name, value))?;
    }
    Ok(settings)
}

fn extract(setting: &Setting, arg: &Bound<'_, PyAny>) -> PyResult<SettingValue> {
    Ok(match setting.value_type() {
        SettingType::Text
            if setting.name == "secret"
                && (arg.is_instance_of::<PyList>() || arg.is_instance_of::<PyTuple>()) =>
        {
            arg.extract::<Vec<String>>()?.join(",").into()
        }
        SettingType::Text => SettingValue::Text(arg.extract()?),
        SettingType::Path => SettingValue::Path(convert::path(arg)?),
        SettingType::Bool => SettingValue::Bool(arg.extract()?),
        SettingType::Integer if setting.accepts_auto() && arg.is_instance_of::<PyString>() => {
            match arg.extract::<String>()? {
                text if text == "auto" => text.into(),
                _ => return Err(PyTypeError::new_err("expected an integer or \"auto\"")),
            }
        }
        SettingType::Integer => arg.extract::<i64>()?.into(),
        SettingType::Bytes => convert::size(setting.name, arg)?.into(),
        SettingType::Float => SettingValue::Float(arg.extract()?),
        SettingType::Seconds => {
            convert::seconds(arg.py(), setting.name, convert::duration(arg)?)?.into()
        }
        SettingType::Addresses if arg.is_instance_of::<PyString>() => {
            SettingValue::Text(arg.extract()?)
        }
        SettingType::Addresses => convert::addresses(arg)?.into(),
    })
}
