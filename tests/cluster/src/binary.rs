//! Locates the binary under test and the older one for upgrade tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

/// The `distkv` program: the one that `DISTKV_BIN` names, or else the workspace's own, built now if it
/// is not up to date.
///
/// # Panics
/// If it cannot be built.
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| match std::env::var_os("DISTKV_BIN") {
        Some(path) => path.into(),
        None => build(),
    })
}

/// The program of an older version, if `UPGRADE_FROM` names one; `make upgrade` builds it.
pub fn older() -> Option<PathBuf> {
    std::env::var_os("UPGRADE_FROM").filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn build() -> PathBuf {
    // Cargo reports the binary's path, whatever the target directory and profile.
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.args(["build", "-p", "distkv-standalone", "--bin", "distkv", "--message-format=json"]);
    if !cfg!(debug_assertions) {
        cargo.arg("--release");
    }
    let built = cargo.stderr(Stdio::piped()).output().expect("cargo runs");
    assert!(
        built.status.success(),
        "the program under test does not build:\n{}",
        String::from_utf8_lossy(&built.stderr)
    );
    String::from_utf8_lossy(&built.stdout)
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .filter(|message| message["target"]["name"] == "distkv")
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .expect("cargo names the program it built")
}
