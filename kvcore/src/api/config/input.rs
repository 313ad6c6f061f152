//! Paths, durations and endpoints as users write them, for the CLI and all bindings.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use crate::types::config::{Bucket, check_address};
use crate::types::os::warn_of_usage;
use crate::types::{Error, Result};

/// Makes a path absolute. A first component `~` means the home directory, unless the literal path names a file or a
/// directory that is not empty.
pub fn resolve_path(path: &Path) -> PathBuf {
    let path = expand_home(path, std::env::home_dir, has_content);
    std::path::absolute(&path).unwrap_or(path)
}

/// Resolves a path on the caller's thread, which may change its working directory as soon as the call returns.
/// Symbolic links stay, since certificate rotation may replace them.
pub(in crate::api) fn make_absolute(path: &mut PathBuf) {
    *path = resolve_path(path);
}

/// As [`make_absolute`], but leaves the URL of a bucket as it is, unless a file has that name.
pub(in crate::api) fn make_absolute_unless_url(path: &mut PathBuf) {
    if !Bucket::is_named_by(path) || path.is_file() {
        make_absolute(path);
    }
}

fn has_content(path: &Path) -> bool {
    path.is_file() || path.read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

fn expand_home(
    path: &Path,
    home: impl FnOnce() -> Option<PathBuf>,
    has_content: impl FnOnce(&Path) -> bool,
) -> PathBuf {
    let rest = path.strip_prefix("~").ok().filter(|_| !has_content(path));
    rest.and_then(|rest| Some(home()?.join(rest))).unwrap_or_else(|| path.to_owned())
}

/// Parses a number of seconds, such as `0.25`, or a duration with units, such as `250ms` or `1h30m`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => humantime::parse_duration(text).ok().inspect(|_| warn_of_months(text)),
    }
}

/// Warns once in each process, because a value is parsed several times.
fn warn_of_months(text: &str) {
    static WARNED: AtomicBool = AtomicBool::new(false);
    if has_month_symbol(text) && !WARNED.swap(true, Ordering::Relaxed) {
        warn_of_usage(&format!(
            "`M` in the duration `{}` means months; write `m` for minutes, or `months`",
            text.escape_debug()
        ));
    }
}

fn has_month_symbol(text: &str) -> bool {
    text.split(|it: char| !it.is_alphabetic()).any(|unit| unit == "M")
}

/// Parses an RFC 3339 time, such as `2030-01-31T09:30:00Z` or `2030-01-31T10:30:00+01:00`, or a duration with units and
/// `ago`. A time without an offset is refused, since it would be read in the wrong zone.
pub fn parse_time(text: &str) -> Option<SystemTime> {
    if let Some(duration) = text.trim().strip_suffix("ago").map(str::trim) {
        let duration = parse_duration(duration).filter(|_| duration.parse::<f64>().is_err())?;
        return SystemTime::now().checked_sub(duration);
    }
    let text = text.trim().replacen(' ', "T", 1).to_ascii_uppercase();
    if text.ends_with('Z') {
        return humantime::parse_rfc3339(&text).ok();
    }
    let (local, offset) = text.split_at_checked(text.len().checked_sub("+00:00".len())?)?;
    let (sign, offset) = offset.split_at_checked(1)?;
    let offset = humantime::parse_rfc3339(&format!("1970-01-01T{offset}:00Z")).ok()?;
    let offset = offset.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    let local = humantime::parse_rfc3339(&format!("{local}Z")).ok()?;
    match sign {
        "+" => local.checked_sub(offset),
        "-" => local.checked_add(offset),
        _ => None,
    }
}

/// The `HOST:PORT` of an endpoint, which may be written as an `http://` or `https://` URL.
///
/// # Errors
/// `InvalidArgument` if it does not parse, or its scheme contradicts `tls`.
pub(in crate::api) fn endpoint(text: &str, tls: bool) -> Result<String> {
    let text = text.trim();
    // The rest may be a token or a password.
    if text.contains(['?', '@', '=', '#']) {
        return Err(Error::invalid_argument(
            "address does not parse: it has settings or credentials; use HOST:PORT, or for a client distkv://HOST:PORT?NAME=VALUE",
        ));
    }
    let refused = |cause: &str| Error::invalid_argument(cause).with("address", text);
    let address = match text.split_once("://") {
        None => text,
        Some((scheme, rest)) => match (scheme.to_ascii_lowercase().as_str(), tls) {
            ("http", false) | ("https", true) => rest.strip_suffix('/').unwrap_or(rest),
            ("https", false) => {
                return Err(refused(
                    "an https:// address needs TLS; set tls_ca or tls_dir, or secret_file",
                ));
            }
            ("http", true) => {
                return Err(refused(
                    "an http:// address is plaintext, but TLS is configured; use https://",
                ));
            }
            _ => {
                return Err(refused(
                    "unknown scheme; use http://, https:// or HOST:PORT, or for a client distkv://HOST:PORT,HOST:PORT",
                ));
            }
        },
    };
    check_address(address)?;
    Ok(address.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_tilde_is_the_home_directory_unless_the_literal_path_has_content() {
        let expand = |path: &str, exists| {
            expand_home(Path::new(path), || Some("/home/ada".into()), |_| exists)
        };
        assert_eq!(expand("~/data", false), Path::new("/home/ada/data"));
        assert_eq!(expand("~", false), Path::new("/home/ada"));
        assert_eq!(expand("~/data", true), Path::new("~/data"));
        for literal in ["./~/data", "~data", "data/~", "/~"] {
            assert_eq!(expand(literal, false), Path::new(literal));
        }
    }

    #[test]
    fn durations_are_seconds_or_have_units() {
        for (text, millis) in
            [("5", 5000), ("0.25", 250), ("5s", 5000), ("1.5s", 1500), ("1m 250ms", 60_250)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "-1", "nan", "inf", "5 parsecs", "s"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn only_a_capital_m_is_taken_for_a_mistake() {
        assert!(has_month_symbol("10M") && has_month_symbol("1h 30M"));
        assert!(!["10m", "10months", "5ms", "10"].into_iter().any(has_month_symbol));
    }

    #[test]
    fn a_time_has_an_offset_or_is_relative() {
        let expected = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(86_400 + 9 * 3600));
        for text in [
            "1970-01-02T09:00:00Z",
            "1970-01-02 09:00:00.000z",
            "1970-01-02T10:30:00+01:30",
            "1970-01-02 04:00:00-05:00",
        ] {
            assert_eq!(parse_time(text), expected, "{text}");
        }
        assert!(parse_time("10m ago").unwrap().elapsed().unwrap() >= Duration::from_secs(600));
        for text in ["", "1970-01-02T09:00:00", "1970-01-02", "10 ago", "10m", "é1:00:00"] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }

    #[test]
    fn a_scheme_must_agree_with_the_tls_settings() {
        for (text, tls) in [(" db:1", true), ("http://db:1/", false), ("HTTPS://db:1", true)] {
            assert_eq!(endpoint(text, tls).unwrap(), "db:1");
        }
        for (text, tls, remedy) in [
            ("https://db:1", false, "tls_ca"),
            ("http://db:1", true, "https://"),
            ("redis://db:1", false, "HOST:PORT"),
            ("http://db", false, "HOST:PORT"),
            ("http://db:1/path", false, "HOST:PORT"),
        ] {
            assert!(endpoint(text, tls).unwrap_err().message().contains(remedy), "{text}");
        }
    }
}
