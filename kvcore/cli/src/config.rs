//! The flags, environment variables and TOML file of `distkv serve`, all derived from the core's table of settings.
//!
//! A flag overrides the environment, which overrides the file. The CLI adds `log_format`, and has its own defaults
//! for `listen` and `data_dir`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::builder::{BoolValueParser, EnumValueParser, PathBufValueParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueEnum};
use kvcore::api::{
    self, Error, Kind, NodeConfig, Result, Setting, SettingScope, SettingType, SettingValue,
};
use toml::{Spanned, Value};

use crate::args::environment::{SECRETS, variable};
use crate::args::seconds::Seconds;
use crate::errors::bad_file;
use crate::logging::LogFormat;

const DATA_DIR: &str = "data_dir";
const IN_MEMORY: &str = "in_memory";
const LOG_FORMAT: &str = "log_format";
const DEFAULTS: [(&str, &str); 2] = [("listen", "127.0.0.1:7400"), (DATA_DIR, "./distkv-data")];

/// The settings given by flags, by the environment or by a file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    values: BTreeMap<&'static str, SettingValue>,
    log_format: Option<LogFormat>,
}

impl Settings {
    /// Reads a TOML file.
    ///
    /// # Errors
    /// `InvalidArgument` naming the file, if it is unreadable or has invalid syntax, an unknown key or a bad value.
    pub fn read(file: &Path) -> Result<Settings> {
        let text = std::fs::read_to_string(file)
            .map_err(|error| bad_file(file, "config file cannot be read").because(error))?;
        let invalid = |reason: &str, offset: Option<usize>| {
            let error = bad_file(file, format!("invalid config file: {reason}"));
            match offset.and_then(|offset| text.get(..offset)) {
                Some(before) => error.with("line", before.matches('\n').count() + 1),
                None => error,
            }
        };
        let entries: BTreeMap<Spanned<String>, Value> = toml::from_str(&text)
            .map_err(|error| invalid(error.message().trim(), error.span().map(|at| at.start)))?;
        let mut settings = Settings::default();
        for (key, value) in &entries {
            settings
                .insert(key.get_ref(), value)
                .map_err(|reason| invalid(&reason, Some(key.span().start)))?;
        }
        Ok(settings)
    }

    /// Reads the environment through `get`, which takes the name of a setting.
    ///
    /// # Errors
    /// `InvalidArgument` naming the variable that has a bad value.
    pub fn from_environment(get: impl Fn(&str) -> Option<OsString>) -> Result<Settings> {
        let mut settings = Settings::default();
        for name in names() {
            let Some(value) = get(name) else { continue };
            settings.insert_variable(name, value).map_err(|reason| {
                Error::new(Kind::InvalidArgument, format!("invalid environment variable: {reason}"))
                    .with("variable", variable(name))
            })?;
        }
        Ok(settings)
    }

    /// Reads only the log format from the environment, if it is valid.
    pub fn log_format_of(get: impl Fn(&str) -> Option<OsString>) -> Settings {
        Settings::from_environment(|name| get(name).filter(|_| name == LOG_FORMAT))
            .unwrap_or_default()
    }

    fn insert_variable(&mut self, name: &str, value: OsString) -> std::result::Result<(), String> {
        let text = value.to_str().ok_or("the value must be UTF-8");
        match name {
            LOG_FORMAT => self.log_format = Some(parse_log_format(text?)?),
            _ => {
                let setting =
                    Setting::find(SettingScope::Node, name).map_err(|error| error.to_string())?;
                let typed = match setting.value_type() {
                    SettingType::Path => SettingValue::Path(value.into()),
                    _ => from_text(setting, text?)?,
                };
                self.values.insert(setting.name, typed);
            }
        }
        Ok(())
    }

    fn insert(&mut self, key: &str, value: &Value) -> std::result::Result<(), String> {
        if key == LOG_FORMAT {
            self.log_format = Some(parse_log_format(value.as_str().unwrap_or_default())?);
            return Ok(());
        }
        let setting = Setting::find(SettingScope::Node, key).map_err(|_| {
            let known: Vec<_> = names().collect();
            format!("unknown field `{key}`, expected one of `{}`", known.join("`, `"))
        })?;
        self.values.insert(setting.name, from_toml(setting, value)?);
        Ok(())
    }

    /// Merges these settings with those of a `lower` source, which they override.
    #[must_use]
    pub fn over(self, mut lower: Settings) -> Settings {
        // A choice of disk or memory overrides both keys of the lower source.
        if self.values.contains_key(DATA_DIR) || self.is_in_memory() {
            lower.values.remove(DATA_DIR);
            lower.values.remove(IN_MEMORY);
        }
        if SECRETS.iter().any(|name| self.values.contains_key(name)) {
            lower.values.retain(|name, _| !SECRETS.contains(name));
        }
        lower.values.extend(self.values);
        Settings { values: lower.values, log_format: self.log_format.or(lower.log_format) }
    }

    fn is_in_memory(&self) -> bool {
        self.values.get(IN_MEMORY) == Some(&SettingValue::Bool(true))
    }

    /// The format of the log.
    pub fn log_format(&self) -> LogFormat {
        self.log_format.unwrap_or_default()
    }

    /// Builds the node's configuration.
    ///
    /// # Errors
    /// `InvalidArgument` if timers are out of range. The library validates the rest when the node starts.
    pub fn node_config(self) -> Result<NodeConfig> {
        let mut settings = api::Settings::new(SettingScope::Node);
        for (name, text) in DEFAULTS {
            let is_replaced = match name {
                DATA_DIR => self.is_in_memory(),
                _ => self.values.contains_key("peers"),
            };
            if !is_replaced {
                settings.set(name, text)?;
            }
        }
        for (name, value) in self.values {
            settings.set(name, value)?;
        }
        settings.node_config()
    }
}

impl Args for Settings {
    fn augment_args(command: Command) -> Command {
        let log_format = Arg::new(LOG_FORMAT)
            .long("log-format")
            .value_name("FORMAT")
            .value_parser(EnumValueParser::<LogFormat>::new())
            .help("Format of the log on stderr [env: DISTKV_LOG_FORMAT] [default: text]");
        command.args(Setting::all(SettingScope::Node).map(flag)).arg(log_format)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Settings::augment_args(command)
    }
}

impl FromArgMatches for Settings {
    fn from_arg_matches(matches: &ArgMatches) -> clap::error::Result<Settings> {
        let values = Setting::all(SettingScope::Node).filter_map(|setting| {
            let value = match setting.value_type() {
                SettingType::Addresses => addresses(matches.get_many::<String>(setting.name)?),
                _ => matches.get_one::<SettingValue>(setting.name)?.clone(),
            };
            Some((setting.name, value))
        });
        Ok(Settings { values: values.collect(), log_format: matches.get_one(LOG_FORMAT).copied() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> clap::error::Result<()> {
        *self = Settings::from_arg_matches(matches)?.over(std::mem::take(self));
        Ok(())
    }
}

fn names() -> impl Iterator<Item = &'static str> {
    Setting::all(SettingScope::Node).map(|row| row.name).chain([LOG_FORMAT])
}

fn parse_log_format(text: &str) -> std::result::Result<LogFormat, &'static str> {
    LogFormat::from_str(text, false).map_err(|_| "`log_format` must be text or json")
}

fn flag(setting: &'static Setting) -> Arg {
    let default = DEFAULTS.iter().find(|(name, _)| *name == setting.name);
    let default = default.map_or(setting.default, |(_, text)| text);
    let env = variable(setting.name);
    let arg = Arg::new(setting.name)
        .long(setting.name.replace('_', "-"))
        .value_name(setting.value_name)
        .help(format!("{} [env: {env}] [default: {default}]", setting.help));
    match setting.value_type() {
        SettingType::Bool => {
            switch(arg).value_parser(BoolValueParser::new().map(SettingValue::Bool))
        }
        SettingType::Path => arg
            .value_hint(clap::ValueHint::AnyPath)
            .value_parser(PathBufValueParser::new().map(SettingValue::Path)),
        SettingType::Addresses => arg.action(ArgAction::Append).value_delimiter(','),
        // Otherwise the usage error would quote a secret that begins with a hyphen.
        _ if setting.name == "secret" => {
            arg.allow_hyphen_values(true).value_parser(move |text: &str| from_text(setting, text))
        }
        _ => arg.value_parser(move |text: &str| from_text(setting, text)),
    }
}

/// Accepts `--name`, `--name=true` and `--name=false`.
fn switch(arg: Arg) -> Arg {
    arg.num_args(0..=1).require_equals(true).default_missing_value("true")
}

fn from_text(setting: &Setting, text: &str) -> std::result::Result<SettingValue, String> {
    match setting.value_type() {
        // All durations of the CLI share one range.
        SettingType::Seconds => Ok(Duration::from(text.parse::<Seconds>()?).into()),
        _ => setting.check(text).map_err(|error| error.message().to_owned()),
    }
}

fn from_toml(setting: &Setting, value: &Value) -> std::result::Result<SettingValue, String> {
    use SettingType as Type;
    let wrong_type = || format!("`{}` must be {}", setting.name, setting.expected());
    match (setting.value_type(), value) {
        (
            Type::Text | Type::Path | Type::Bytes | Type::Seconds | Type::Addresses,
            Value::String(text),
        ) => from_text(setting, text),
        (Type::Integer | Type::Bytes | Type::Float | Type::Seconds, Value::Integer(number)) => {
            from_text(setting, &number.to_string())
        }
        (Type::Float | Type::Seconds, Value::Float(number)) => {
            from_text(setting, &format!("{number:?}"))
        }
        (_, Value::String(text)) if setting.accepts_auto() && text == "auto" => {
            from_text(setting, text)
        }
        (Type::Bool, Value::Boolean(value)) => Ok((*value).into()),
        (Type::Addresses, Value::Array(items)) => {
            let items: Option<Vec<_>> = items.iter().map(Value::as_str).collect();
            items.map(addresses).ok_or_else(wrong_type)
        }
        (Type::Text, Value::Array(items)) if setting.name == "secret" => {
            let items: Option<Vec<_>> = items.iter().map(Value::as_str).collect();
            items.map(|items| items.join(",").into()).ok_or_else(wrong_type)
        }
        _ => Err(wrong_type()),
    }
}

fn addresses(items: impl IntoIterator<Item = impl AsRef<str>>) -> SettingValue {
    SettingValue::Addresses(items.into_iter().map(|item| item.as_ref().trim().to_owned()).collect())
}

#[cfg(test)]
#[path = "config_test.rs"]
mod tests;
