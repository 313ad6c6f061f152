//! Sets node and client options by name, for the CLI and the bindings.
//!
//! `settings_table` defines each option once. This module converts a value to the option's type and stores it. A
//! rejected value changes nothing. Ranges and combinations are validated later, so the order of settings is irrelevant.

use std::num::TryFromIntError;
use std::path::PathBuf;
use std::time::Duration;

use bytesize::ByteSize;
use kvcore_rpc::secret_ca_bundle;
use kvcore_types::config::{NodeConfig, Timers};
use kvcore_types::{Error, Result};

use super::client_options::ClientOptions;
use super::input::{make_absolute, parse_duration};

/// What a setting applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SettingScope {
    /// Starting a node.
    Node,
    /// Connecting a client.
    Client,
    /// Nodes and clients.
    #[default]
    Both,
}

/// The type of a setting, which determines its text form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingType {
    /// UTF-8 text.
    Text,
    /// A file system path, which need not be UTF-8.
    Path,
    /// `true` or `false`.
    Bool,
    /// A decimal integer.
    Integer,
    /// A number such as `2.5`.
    Float,
    /// A duration in seconds, such as `0.25`, or with units, such as `250ms`.
    Seconds,
    /// A size such as `1048576` or `512MiB`.
    Bytes,
    /// `HOST:PORT` addresses, separated by commas.
    Addresses,
}

impl SettingType {
    /// Describes the type for error messages, for example "an integer".
    pub fn expected(self) -> &'static str {
        match self {
            Self::Text => "a string",
            Self::Path => "a path",
            Self::Bool => "true or false",
            Self::Integer => "an integer",
            Self::Float => "a number",
            Self::Seconds => {
                "a non-negative number of seconds, or a duration such as 250ms, 10m or 2months"
            }
            Self::Bytes => "a size such as 1048576 or 512MiB",
            Self::Addresses => "a list of HOST:PORT",
        }
    }

    fn parse(self, text: &str) -> Option<SettingValue> {
        Some(match self {
            Self::Text => text.into(),
            Self::Path => SettingValue::Path(text.into()),
            Self::Bool => SettingValue::Bool(text.parse().ok()?),
            Self::Integer => SettingValue::Integer(text.parse().ok()?),
            Self::Float => SettingValue::Float(text.parse().ok()?),
            Self::Seconds => parse_duration(text)?.into(),
            Self::Bytes => text.parse::<ByteSize>().ok()?.as_u64().into(),
            Self::Addresses => SettingValue::Addresses(
                text.split_terminator(',').map(|address| address.trim().to_owned()).collect(),
            ),
        })
    }
}

/// The value of a setting.
#[derive(Clone, Debug, PartialEq)]
pub enum SettingValue {
    /// Text, or the text form of any other [`SettingType`].
    Text(String),
    /// A path.
    Path(PathBuf),
    /// A boolean.
    Bool(bool),
    /// An integer, or a size in bytes.
    Integer(i128),
    /// A floating-point number.
    Float(f64),
    /// A duration.
    Seconds(Duration),
    /// A list of `HOST:PORT`.
    Addresses(Vec<String>),
}

macro_rules! value_from {
    ($($source:ty => $variant:ident),*) => {$(
        impl From<$source> for SettingValue {
            fn from(value: $source) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

value_from! {
    &str => Text, String => Text, PathBuf => Path, bool => Bool, i32 => Integer, u32 => Integer,
    i64 => Integer, u64 => Integer, f64 => Float, Duration => Seconds, Vec<String> => Addresses
}

/// A setting's type, with the function that stores a value of that type.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) enum Apply {
    Text(fn(&mut Settings, String)),
    Path(fn(&mut Settings, PathBuf)),
    Bool(fn(&mut Settings, bool)),
    Integer(fn(&mut Settings, i128) -> std::result::Result<(), TryFromIntError>),
    /// `None` stands for `auto`.
    CountOrAuto(fn(&mut Settings, Option<u16>)),
    Float(fn(&mut Settings, f64)),
    Seconds(fn(&mut Settings, Duration)),
    Bytes(fn(&mut Settings, u64)),
    Addresses(fn(&mut Settings, Vec<String>)),
}

/// The definition of one named option.
#[derive(Debug)]
pub struct Setting {
    /// The name, in snake case.
    pub name: &'static str,
    /// The placeholder for the value in `--help`.
    pub value_name: &'static str,
    /// A description, without a final full stop.
    pub help: &'static str,
    /// A description of the default.
    pub default: &'static str,
    /// What the setting applies to.
    pub scope: SettingScope,
    pub(in crate::api) apply: Apply,
}

impl Setting {
    /// Looks up a setting.
    ///
    /// # Errors
    /// `InvalidArgument` listing the known names, if `scope` has no such setting.
    pub fn find(scope: SettingScope, name: &str) -> Result<&'static Setting> {
        Setting::all(scope).find(|row| row.name == name).ok_or_else(|| {
            let known: Vec<_> = Setting::all(scope).map(|row| row.name).collect();
            Error::invalid_argument("unknown setting")
                .with("setting", name)
                .with("known", known.join(", "))
        })
    }

    /// The type of the setting's value.
    pub fn value_type(&self) -> SettingType {
        match self.apply {
            Apply::Text(_) => SettingType::Text,
            Apply::Path(_) => SettingType::Path,
            Apply::Bool(_) => SettingType::Bool,
            Apply::Integer(_) | Apply::CountOrAuto(_) => SettingType::Integer,
            Apply::Float(_) => SettingType::Float,
            Apply::Seconds(_) => SettingType::Seconds,
            Apply::Bytes(_) => SettingType::Bytes,
            Apply::Addresses(_) => SettingType::Addresses,
        }
    }

    /// Whether the text `auto` is a value besides those of its type.
    pub fn accepts_auto(&self) -> bool {
        matches!(self.apply, Apply::CountOrAuto(_))
    }

    /// Describes the values for error messages.
    pub fn expected(&self) -> &'static str {
        if self.accepts_auto() { "an integer or auto" } else { self.value_type().expected() }
    }

    /// Checks a value as [`Settings::set`] would, and returns it in typed form.
    ///
    /// # Errors
    /// As [`Settings::set`].
    pub fn check(&self, value: impl Into<SettingValue>) -> Result<SettingValue> {
        let value = self.typed(value.into())?;
        Settings::default().set(self.name, value.clone())?;
        Ok(value)
    }

    fn typed(&self, value: SettingValue) -> Result<SettingValue> {
        let SettingValue::Text(text) = value else { return Ok(value) };
        if self.accepts_auto() && text == "auto" {
            return Ok(text.into());
        }
        self.value_type().parse(&text).ok_or_else(|| self.invalid().with("value", text))
    }

    fn invalid(&self) -> Error {
        Error::invalid_argument("invalid value for setting")
            .with("setting", self.name)
            .with("expected", self.expected())
    }
}

/// Builds a [`NodeConfig`] or [`ClientOptions`] from the named settings in [`Setting::all`].
#[derive(Clone, Debug, Default)]
pub struct Settings {
    scope: SettingScope,
    pub(in crate::api) node: NodeConfig,
    /// Its TLS files and cluster name apply to nodes too.
    pub(in crate::api) client: ClientOptions,
    /// Whether `listen`, `peers` or `same_user_only` was set explicitly.
    pub(in crate::api) access_is_explicit: bool,
    pub(in crate::api) heartbeat_interval: Option<Duration>,
    pub(in crate::api) election_timeout: Option<Duration>,
    pub(in crate::api) peers: Option<Vec<String>>,
    /// The defaults of these depend on `peers`.
    pub(in crate::api) ephemeral: Option<bool>,
    pub(in crate::api) local_reads: Option<bool>,
    pub(in crate::api) start_timeout: Option<Duration>,
}

impl Settings {
    /// Starts from the defaults, and accepts only the settings that apply to `scope`.
    pub fn new(scope: SettingScope) -> Settings {
        Settings { scope, ..Settings::default() }
    }

    /// Sets an option from a typed value or from text, replacing any earlier value.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown name, or a value that the option's type cannot hold.
    pub fn set(&mut self, name: &str, value: impl Into<SettingValue>) -> Result<()> {
        let setting = Setting::find(self.scope, name)?;
        let out_of_range = |value: i128| {
            Error::invalid_argument("setting out of range")
                .with("setting", name)
                .with("value", value)
        };
        match (setting.apply, setting.typed(value.into())?) {
            (Apply::Text(store), SettingValue::Text(value)) => store(self, value),
            (Apply::Path(store), SettingValue::Path(value)) => store(self, value),
            (Apply::Bool(store), SettingValue::Bool(value)) => store(self, value),
            (Apply::Float(store), SettingValue::Float(value)) => store(self, value),
            (Apply::Seconds(store), SettingValue::Seconds(value)) => store(self, value),
            (Apply::Addresses(store), SettingValue::Addresses(value)) => store(self, value),
            (Apply::Integer(store), SettingValue::Integer(value)) => {
                store(self, value).map_err(|_| out_of_range(value))?;
            }
            (Apply::CountOrAuto(store), SettingValue::Text(_)) => store(self, None),
            (Apply::CountOrAuto(store), SettingValue::Integer(value)) => {
                store(self, Some(value.try_into().map_err(|_| out_of_range(value))?));
            }
            (Apply::Bytes(store), SettingValue::Integer(value)) => {
                store(self, value.try_into().map_err(|_| out_of_range(value))?);
            }
            _ => return Err(setting.invalid()),
        }
        Ok(())
    }

    /// Calls [`Settings::set`] if there is a value.
    ///
    /// # Errors
    /// As [`Settings::set`].
    pub fn set_some(&mut self, name: &str, value: Option<impl Into<SettingValue>>) -> Result<()> {
        value.map_or(Ok(()), |value| self.set(name, value))
    }

    /// A copy that accepts every setting.
    pub(in crate::api) fn for_both_scopes(&self) -> Settings {
        Settings { scope: SettingScope::Both, ..self.clone() }
    }

    /// Whether these settings ask for an ephemeral node.
    #[doc(hidden)]
    pub fn may_be_ephemeral(&self) -> bool {
        self.ephemeral.unwrap_or(self.peers.is_some())
    }

    /// Appends an address to `join`.
    pub fn add_join(&mut self, address: String) {
        self.node.join.push(address);
    }

    /// The configuration for a node.
    ///
    /// # Errors
    /// `InvalidArgument` for timers out of range, or `peers` without TLS or with neither `archive` nor `ephemeral`. Other
    /// ranges are validated when the node starts.
    pub fn node_config(&self) -> Result<NodeConfig> {
        let mut options = self.node.clone();
        options.tls = self.client.tls.clone();
        options.cluster_name = self.client.cluster_name.clone();
        options.timers = Timers::new(self.heartbeat_interval, self.election_timeout)?;
        self.apply_peers(&mut options)?;
        Ok(options)
    }

    /// The CA certificates of the secrets, as PEM. Blocks on the file system.
    ///
    /// # Errors
    /// `InvalidArgument` without a usable secret.
    #[doc(hidden)]
    pub fn secret_ca_bundle(&self) -> Result<String> {
        let mut tls = self.client.tls.clone();
        tls.paths().for_each(make_absolute);
        secret_ca_bundle(&tls)
    }

    /// The options for a client.
    pub fn client_options(&self) -> ClientOptions {
        self.client.clone()
    }

    /// The configuration for the `open` of the bindings: unless `listen` or `peers` is set, the store is a local one, which refuses a
    /// copy of a member's directory.
    ///
    /// # Errors
    /// As [`node_config`](Settings::node_config).
    pub fn store_config(&self) -> Result<NodeConfig> {
        let mut options = self.node_config()?;
        options.same_user_only |= !self.access_is_explicit;
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::Kind;

    use super::*;

    #[test]
    fn text_is_parsed_by_type() {
        let addresses = vec!["a:1".to_owned(), "b:2".to_owned()];
        for (name, text, typed) in [
            ("data_dir", "/d", SettingValue::Path("/d".into())),
            ("join", "a:1, b:2", addresses.into()),
            ("join", "", Vec::new().into()),
            ("bootstrap", "true", true.into()),
            ("partitions", "4", 4.into()),
            ("weight", "2.5", 2.5.into()),
            ("timeout", "0.25", Duration::from_millis(250).into()),
            ("log_budget", "1KiB", 1024.into()),
        ] {
            let setting = Setting::find(SettingScope::Both, name).unwrap();
            assert_eq!(setting.check(text).unwrap(), typed);
        }
    }

    #[test]
    fn rejected_values_are_named_and_change_nothing() {
        let mut settings = Settings::default();
        for (name, value) in [
            ("partitions", SettingValue::from("65536")),
            ("partitions", true.into()),
            ("log_budget", (-1).into()),
            ("timeout", "nan".into()),
            ("bootstrap", "yes".into()),
        ] {
            let error = settings.set(name, value).unwrap_err();
            assert!(error.message().contains(&format!("setting=`{name}`")), "{error}");
        }
        assert_eq!(format!("{settings:?}"), format!("{:?}", Settings::default()));
    }

    #[test]
    fn a_name_outside_the_scope_is_unknown() {
        let error = Settings::new(SettingScope::Client).set("zone", "z").unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.message().contains("timeout"), "{error}");
    }
}
