//! Tests of the `distkv` binary that need no cluster. The others are in `tests/cluster`.

use std::fs;
use std::process::Command;

#[test]
fn a_dry_run_shortens_long_values_and_leaves_a_checkpoint_alone() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pairs.csv");
    let progress = dir.path().join("pairs.csv.progress");
    let checkpoint = "{\"offset\":4,\"lines\":1}\n";
    fs::write(&file, format!("a,1\nb,{}\n", "ä".repeat(150))).unwrap();
    fs::write(&progress, checkpoint).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_distkv"));
    let output = command.args(["load", "--dry-run"]).arg(&file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let pairs = format!("a\t1\nb\t{}... (300 bytes)\n", "ä".repeat(100));
    let expected = format!("format: csv, delimiter ',', UTF-8\nwould load 2\n{pairs}");
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
    assert_eq!(fs::read_to_string(&progress).unwrap(), checkpoint);
}

#[test]
fn the_top_level_help_is_grouped() {
    for argument in ["-h", "--help", "help"] {
        let output = Command::new(env!("CARGO_BIN_EXE_distkv")).arg(argument).output().unwrap();
        let help = String::from_utf8(output.stdout).unwrap();
        assert!(help.contains("\nGetting started:\n  serve  "), "{help}");
    }
}

#[test]
fn duration_flags_have_the_value_name_duration() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_distkv"));
    let help =
        String::from_utf8(command.args(["lock", "--help"]).output().unwrap().stdout).unwrap();
    for flag in ["--timeout", "--ttl", "--wait"] {
        assert!(help.contains(&format!("{flag} <DURATION>")), "{help}");
    }
}
