//! Paths, durations and endpoints as users write them, for the CLI and all bindings.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use chrono::{DateTime, FixedOffset};
use kvcore_types::config::{Bucket, check_address, is_url};
use kvcore_types::{Error, Result};

/// Makes a path absolute. A first component `~` means the home directory; `./~` is a directory of that name.
pub fn resolve_path(path: &Path) -> PathBuf {
    let path = expand_home(path, std::env::home_dir);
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

fn expand_home(path: &Path, home: impl FnOnce() -> Option<PathBuf>) -> PathBuf {
    let rest = path.strip_prefix("~").ok();
    rest.and_then(|rest| Some(home()?.join(rest))).unwrap_or_else(|| path.to_owned())
}

/// Refuses a URL in place of a directory, which would be created on the local disk. `name` begins the error's sentence.
///
/// # Errors
/// `InvalidArgument`. It does not quote the URL, which may hold a credential.
#[doc(hidden)]
pub fn check_directory(name: &str, path: &Path) -> Result<()> {
    if is_url(path) {
        return Err(Error::invalid_argument(format!(
            "{name} is a URL; give the path of a local directory. Only archive and the file of a backup can be in a bucket"
        )));
    }
    Ok(())
}

/// Parses a number of seconds, such as `0.25`, or a duration with units, such as `250ms` or `1h30m`. The unit `M` is
/// refused, since people write it for minutes as well as for months.
pub fn parse_duration(text: &str) -> Option<Duration> {
    match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) if text.contains('M') => None,
        Err(_) => humantime::parse_duration(text).ok(),
    }
}

/// Parses a time with its offset, such as `2030-01-31T09:30:00Z`, `2030-01-31 09:30:00 UTC` or
/// `2030-01-31 10:30:00 +0100`, or a duration with units and `ago`. A time without an offset is refused, since it would
/// be read in the wrong zone.
pub fn parse_time(text: &str) -> Option<SystemTime> {
    if let Some(duration) = text.trim().strip_suffix("ago").map(str::trim) {
        let duration = parse_duration(duration).filter(|_| duration.parse::<f64>().is_err())?;
        return SystemTime::now().checked_sub(duration);
    }
    text.parse::<DateTime<FixedOffset>>().ok().map(SystemTime::from)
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
    fn a_leading_tilde_is_the_home_directory() {
        let expand = |path: &str| expand_home(Path::new(path), || Some("/home/ada".into()));
        assert_eq!(expand("~/data"), Path::new("/home/ada/data"));
        assert_eq!(expand("~"), Path::new("/home/ada"));
        for literal in ["./~/data", "~data", "data/~", "/~"] {
            assert_eq!(expand(literal), Path::new(literal));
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
    fn minutes_and_months_are_not_confused() {
        assert_eq!(parse_duration("10m"), Some(Duration::from_secs(600)));
        assert!(parse_duration("2months").unwrap() > Duration::from_secs(59 * 86_400));
        for text in ["10M", "1h 30M", "5MS"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert_eq!(parse_time("10M ago"), None);
    }

    #[test]
    fn a_time_has_an_offset_or_is_relative() {
        let expected = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(86_400 + 9 * 3600));
        for text in [
            "1970-01-02T09:00:00Z",
            "1970-01-02 09:00:00.000z",
            "1970-01-02T10:30:00+01:30",
            "1970-01-02 04:00:00-05:00",
            "1970-01-02 09:00:00 UTC",
            " 1970-01-02 10:00:00 +0100 ",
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
