//! Checks the committed header against the core and the symbol list.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use kvcore::api::{Consistency, Kind};

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// Prefixes of the constants that are not error codes.
const OPTION_PREFIXES: [&str; 4] =
    ["DISTKV_ACCESS_", "DISTKV_LOG_", "DISTKV_CONSISTENCY_", "DISTKV_PREFER_"];

/// `InvalidArgument` becomes `DISTKV_INVALID_ARGUMENT`.
fn constant(kind: &str) -> String {
    let mut name = String::from("DISTKV");
    for letter in kind.chars() {
        if letter.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[test]
fn error_codes_match_the_core() {
    let header = read("../../include/distkv.h");
    let defined: BTreeSet<(String, u32)> = header
        .lines()
        .filter_map(|line| line.strip_prefix("#define ")?.split_once(' '))
        .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
        .filter(|(name, _)| name != "DISTKV_API_VERSION")
        .filter(|(name, _)| !OPTION_PREFIXES.iter().any(|prefix| name.starts_with(prefix)))
        .collect();
    let mut expected: BTreeSet<_> =
        Kind::ALL.iter().map(|kind| (constant(kind.name()), kind.code())).collect();
    expected.insert(("DISTKV_OK".into(), 0));
    assert_eq!(defined, expected);
}

#[test]
fn consistency_levels_match_the_core() {
    let header = read("../../include/distkv.h");
    for level in [Consistency::Linearizable, Consistency::Lease, Consistency::Stale] {
        let name = format!("{level:?}").to_ascii_uppercase();
        let line = format!("#define DISTKV_CONSISTENCY_{name} {}", level.number());
        assert!(header.lines().any(|found| found == line), "no `{line}`");
    }
}

#[test]
fn declarations_match_exported_symbols() {
    // Strip comments and macros.
    let header = read("../../include/distkv.h").replace("\\\n", "");
    let code: Vec<&str> = header
        .split("/**")
        .map(|part| part.split_once("*/").map_or(part, |(_comment, code)| code))
        .flat_map(str::lines)
        .filter(|line| !line.starts_with('#'))
        .collect();
    let declared: BTreeSet<&str> = code
        .iter()
        .filter_map(|line| line.split_once('('))
        .filter_map(|(before, _)| before.rsplit([' ', '*']).next())
        .filter(|name| name.starts_with("distkv_"))
        .collect();
    let symbols = read("symbols.txt");
    let listed: BTreeSet<&str> = symbols.lines().collect();
    assert_eq!(declared, listed);
}

/// Refers to another function's documentation.
const CROSS_REFERENCE: &str = "@return As distkv_";

#[test]
fn every_function_documents_thread_safety_and_errors() {
    let header = read("../../include/distkv.h");
    let mut functions = 0;
    for part in header.split("/**\n").skip(1) {
        let Some((comment, code)) = part.split_once("*/\n") else { continue };
        let code = code.split("\n\n").next().unwrap_or_default();
        let is_function = code.ends_with(';') && code.contains('(') && !code.starts_with("typedef");
        if !is_function {
            continue;
        }
        functions += 1;
        let documented = comment.contains("hread") || comment.contains(CROSS_REFERENCE);
        assert!(documented, "thread safety is undocumented: {code}");
        let fails = code.starts_with("distkv_error *");
        assert!(!fails || comment.contains("@return"), "errors are undocumented: {code}");
    }
    assert_eq!(functions, read("symbols.txt").lines().count());
}
