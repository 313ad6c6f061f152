//! Runs the conformance scripts against the Rust crate.

use std::path::Path;
use std::process::{Command, Output};

fn run_scripts(scripts: &Path) -> std::io::Result<Output> {
    Command::new(env!("CARGO_BIN_EXE_conformance")).arg(scripts).output()
}

fn last_line(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned()
}

#[test]
#[ignore = "make test-full; make conformance runs the same scripts on the release build"]
fn every_script_passes() {
    let output = run_scripts(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts")).unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(stdout.lines().count() > 20, "too few scripts ran:\n{stdout}");
}

/// A runner that lets anything pass would prove nothing.
#[test]
fn wrong_expectations_and_unknown_names_fail() {
    let steps = [
        r#"{"call": "get", "with": {"key": "a"}, "gives": {"value": "1"}}"#,
        r#"{"call": "get", "with": {"key": "a"}, "fails": {"kind": "Closed"}}"#,
        r#"{"call": "get", "with": {"key": ""}, "gives": null}"#,
        r#"{"call": "get", "with": {"key": ""}, "fails": {"kind": "Closed"}}"#,
        r#"{"call": "get", "with": {"key": ""}, "fails": {"retryable": true}}"#,
        r#"{"call": "get", "with": {"key": ""}, "fails": {"names": ["not in the message"]}}"#,
        r#"{"call": "get", "with": {"key": "a"}}"#,
        r#"{"call": "get", "with": {"key": "a", "unknown": 1}, "gives": null}"#,
        r#"{"call": "commit", "with": {"checks": [["revision", "a", 7]], "writes": []}, "fails": {"check": 1}}"#,
        r#"{"call": "transact", "with": {"body": [["unknown"]]}, "gives": {}}"#,
        r#"{"call": "put", "with": {"key": "a", "value": "1", "fence": "unknown"}, "gives": 1}"#,
        r#"{"call": "unknown", "gives": null}"#,
        r#"{"call": "get", "on": "unknown", "with": {"key": "a"}, "gives": null}"#,
        r#"{"call": "status", "gives": {"unknown": null}}"#,
        r#"{"call": "status", "with": {"unknown": 1}, "gives": {}}"#,
    ];
    let folder = tempfile::tempdir().unwrap();
    for (at, step) in steps.iter().enumerate() {
        let script = format!(r#"{{"about": "", "modes": ["embedded"], "steps": [{step}]}}"#);
        std::fs::write(folder.path().join(format!("{at}.json")), script).unwrap();
    }
    let output = run_scripts(folder.path()).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(last_line(&output), format!("0 passed, {} failed", steps.len()));
}
