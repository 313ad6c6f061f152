//! Preconditions for published results, checked before anything is measured.

use std::path::Path;
use std::process::Command;

/// The oldest etcd (major, minor) that results may be published against.
const MIN_ETCD: (u32, u32) = (3, 6);
/// Shorter or smaller write runs leave out most of RocksDB's flushes and compactions.
const MIN_HEADLINE_SECONDS: f64 = 45.0;
const MIN_HEADLINE_KEYS: u64 = 1_000_000;

const ETCD_HINT: &str = "set ETCD_BIN to etcd 3.6 or newer, or put one in the PATH";

/// The version that an etcd executable reports.
pub fn etcd_version(program: &Path) -> Result<String, String> {
    let name = program.display();
    let output = Command::new(program).arg("--version").output();
    let output = output.map_err(|error| format!("cannot run `{name}`: {error}; {ETCD_HINT}"))?;
    parse_version(&String::from_utf8_lossy(&output.stdout))
        .map(str::to_owned)
        .ok_or_else(|| format!("`{name} --version` printed no etcd version; {ETCD_HINT}"))
}

fn parse_version(output: &str) -> Option<&str> {
    output.lines().find_map(|line| line.strip_prefix("etcd Version:")).map(str::trim)
}

/// Refuses an etcd version that is too old or cannot be parsed.
pub fn check_etcd(version: &str) -> Result<(), String> {
    let mut numbers = version.split('.').map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) if (major, minor) >= MIN_ETCD => Ok(()),
        _ => Err(format!("cannot publish results against etcd {version}; {ETCD_HINT}")),
    }
}

/// Refuses `dist/bin/distkv` if `dist` holds a PGO profile, which `make` then compiles with.
pub fn check_build(binary: &Path) -> Result<(), String> {
    match binary.ancestors().nth(2).map(|dist| dist.join("counts.profdata")) {
        Some(profile) if profile.exists() => Err(format!(
            "cannot publish results of a PGO build; remove both {} and {}, then run `make build`",
            profile.display(),
            binary.display()
        )),
        _ => Ok(()),
    }
}

/// Refuses a headline run that is too short or has too few keys.
pub fn check_headline(seconds: f64, keys: u64) -> Result<(), String> {
    if seconds >= MIN_HEADLINE_SECONDS && keys >= MIN_HEADLINE_KEYS {
        return Ok(());
    }
    Err(format!(
        "a published headline run needs at least --seconds {MIN_HEADLINE_SECONDS} and --keys {MIN_HEADLINE_KEYS}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_version_line() {
        assert_eq!(parse_version("etcd Version: 3.7.1\nGo Version: go1.26\n"), Some("3.7.1"));
        assert_eq!(parse_version("etcdctl version: 3.7.1\n"), None);
    }

    #[test]
    fn accepts_etcd_3_6_and_newer() {
        for version in ["3.6.0", "3.7.1", "3.10.0", "4.0.0-alpha.0"] {
            assert_eq!(check_etcd(version), Ok(()));
        }
    }

    #[test]
    fn refuses_older_and_malformed_versions() {
        for version in ["3.4.23", "3.5.21", "2.9.0", "3", "unknown", ""] {
            let error = check_etcd(version).unwrap_err();
            assert!(error.contains(version) && error.contains("3.6 or newer"), "{error}");
        }
    }

    #[test]
    fn missing_etcd_error_names_the_variable() {
        let dir = tempfile::tempdir().unwrap();
        assert!(etcd_version(&dir.path().join("etcd")).unwrap_err().contains("ETCD_BIN"));
    }

    #[test]
    fn refuses_a_pgo_build() {
        let dist = tempfile::tempdir().unwrap();
        let binary = dist.path().join("bin/distkv");
        assert_eq!(check_build(&binary), Ok(()));
        std::fs::write(dist.path().join("counts.profdata"), "").unwrap();
        assert!(check_build(&binary).unwrap_err().contains("PGO"));
    }

    #[test]
    fn refuses_a_short_or_small_headline_run() {
        assert_eq!(check_headline(45.0, 1_000_000), Ok(()));
        assert!(check_headline(44.0, 1_000_000).is_err());
        assert!(check_headline(45.0, 999_999).is_err());
    }
}
