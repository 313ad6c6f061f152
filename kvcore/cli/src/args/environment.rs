//! The `DISTKV_*` variables that stand in for flags.
//!
//! They are read here because clap prints their values in `--help`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use kvcore::api::{Error, Kind, Result, Setting, SettingScope};

const PREFIX: &str = "DISTKV_";

/// The two settings for the secret.
pub const SECRETS: [&str; 2] = ["secret", "secret_file"];

/// The variables besides those of a node's settings, including those that `lock` and `queue run` set.
const OTHERS: &str = "config endpoints job_attempts job_id job_queue lock_fence lock_token log log_format \
                      tls_server_name token token_file yes";

/// The variable for a setting: `DISTKV_DATA_DIR` for `data_dir`.
pub fn variable(setting: &str) -> String {
    format!("{PREFIX}{}", setting.to_ascii_uppercase())
}

/// The value of a variable that only changes how a command talks to its user, unless it is unset or empty.
pub fn preference(name: &str) -> Option<OsString> {
    std::env::var_os(variable(name)).filter(|value| !value.is_empty())
}

/// The value of a setting's variable, if it is set.
///
/// # Errors
/// `InvalidArgument` if it is empty. It was probably set from an unset variable, and the default may be another
/// cluster, another identity or plaintext.
pub fn get(setting: &str) -> Result<Option<OsString>> {
    let name = variable(setting);
    match std::env::var_os(&name) {
        // The core refuses an empty secret, and says how to make one.
        Some(value) if value.is_empty() && !SECRETS.contains(&setting) => {
            let message = "an environment variable is empty; give it a value, or unset it";
            Err(Error::new(Kind::InvalidArgument, message).with("variable", name))
        }
        value => Ok(value),
    }
}

/// The variables of a node's settings and of its log format, by the name of the setting.
///
/// # Errors
/// As [`get`].
pub fn of_node() -> Result<BTreeMap<&'static str, OsString>> {
    let mut values = BTreeMap::new();
    for setting in Setting::all(SettingScope::Node) {
        if let Some(value) = get(setting.name)? {
            values.insert(setting.name, value);
        }
    }
    if let Some(value) = preference("log_format") {
        values.insert("log_format", value);
    }
    Ok(values)
}

/// Warns of the variables that resemble one of ours. Scripts may use other `DISTKV_` names for their own purposes.
pub fn warn_of_misspelled() {
    warn(false);
}

/// Warns of all `DISTKV_` variables that are not ours. A node that ignores one may run misconfigured for long.
pub fn warn_of_unknown() {
    warn(true);
}

fn warn(all: bool) {
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    let names = Vec::from_iter(set.map(|(name, _)| name.to_string_lossy().into_owned()));
    for warning in names.iter().filter_map(|name| warning(name, all)) {
        tracing::warn!(target: "distkv::usage", "{warning}");
    }
}

fn known() -> impl Iterator<Item = String> {
    let settings = Setting::all(SettingScope::Node).map(|setting| setting.name);
    settings.chain(OTHERS.split_whitespace()).map(variable)
}

/// The warning for a variable. It never has the value, which may be a token or a secret.
fn warning(name: &str, all: bool) -> Option<String> {
    let upper = name.to_ascii_uppercase().replace('-', "_");
    let rest = upper.strip_prefix(PREFIX)?;
    if known().any(|known| known == name) || is_set_by_others(rest) {
        return None;
    }
    let closest = known().filter_map(|known| Some((distance(&upper, &known)?, known))).min();
    let remedy = match closest {
        _ if rest == "TIMEOUT" => "client commands take --timeout".into(),
        Some((_, known)) => format!("did you mean {known}?"),
        None if all => "`distkv serve --help` lists the variables".into(),
        None => return None,
    };
    Some(format!("the variable {} is unknown and has no effect; {remedy}", name.escape_debug()))
}

/// Whether Kubernetes sets this for a service such as `distkv` or `distkv-headless`, or distkv's build does.
fn is_set_by_others(rest: &str) -> bool {
    let words = Vec::from_iter(rest.split('_'));
    matches!(words.as_slice(), ["BIN" | "CACHE"] | [.., "SERVICE", "HOST"])
        || words.contains(&"PORT")
}

/// How different two names are, if one may be a mistake for the other: by a typo, or by words added or left out at the end.
fn distance(name: &str, known: &str) -> Option<usize> {
    let [one, other] = [name, known].map(|name| name.replace('_', ""));
    let edits = strsim::osa_distance(&one, &other);
    let allowed = if known.len() < PREFIX.len() + 7 { 1 } else { 2 };
    let extends = |long: &str, short: &str| {
        long.strip_prefix(short).is_some_and(|rest| rest.starts_with('_'))
    };
    (edits <= allowed || extends(name, known) || extends(known, name)).then_some(edits)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn a_misspelt_variable_gets_the_right_name() {
        for (given, meant) in [
            ("DISTKV_ENDPOINT", "DISTKV_ENDPOINTS"),
            ("distkv_endpoints", "DISTKV_ENDPOINTS"),
            ("DISTKV_DATADIR", "DISTKV_DATA_DIR"),
            ("DISTKV_DATA-DIR", "DISTKV_DATA_DIR"),
            ("DISTKV_DATA", "DISTKV_DATA_DIR"),
            ("DISTKV_JION", "DISTKV_JOIN"),
            ("DISTKV_LOG_LEVEL", "DISTKV_LOG"),
            ("DISTKV_TLS_CERT_FILE", "DISTKV_TLS_CERT"),
            ("DISTKV_TIMEOUT", "--timeout"),
        ] {
            let text = warning(given, false).unwrap();
            assert!(text.contains(given) && text.trim_end_matches('?').ends_with(meant), "{text}");
        }
    }

    #[test]
    fn only_a_node_warns_of_unrelated_names() {
        for name in ["DISTKV_VERSION", "DISTKV_REGION"] {
            assert_eq!((warning(name, false), warning(name, true).is_some()), (None, true));
        }
        for name in [
            "PATH",
            "DISTKV_PEERS",
            "DISTKV_PORT_7400_TCP",
            "DISTKV_HEADLESS_SERVICE_HOST",
            "DISTKV_BIN",
        ] {
            assert_eq!(warning(name, true), None);
        }
    }

    #[test]
    fn every_variable_in_the_help_is_known() {
        let mut commands = vec![crate::CommandLine::command()];
        let mut seen = 0;
        while let Some(mut command) = commands.pop() {
            commands.extend(command.get_subcommands().cloned());
            let help = command.render_long_help().to_string();
            let words = help
                .split(|character: char| !character.is_ascii_alphanumeric() && character != '_');
            for name in words.filter(|word| word.starts_with(PREFIX)) {
                assert_eq!(warning(name, true), None);
                seen += 1;
            }
        }
        assert!(seen > 100, "{seen}");
    }
}
