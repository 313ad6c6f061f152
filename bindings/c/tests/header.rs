//! The committed header against what it must say.
#![allow(clippy::unwrap_used, reason = "a test may end so, and its helpers too")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use kvcore::api::{Consistency, Kind};

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// What constants begin with that are choices, and not errors.
const CHOICES: [&str; 4] =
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
fn error_codes_are_those_of_the_core() {
    let header = read("../../include/distkv.h");
    let defined: BTreeSet<(String, u32)> = header
        .lines()
        .filter_map(|line| line.strip_prefix("#define ")?.split_once(' '))
        .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
        .filter(|(name, _)| name != "DISTKV_API_VERSION")
        .filter(|(name, _)| !CHOICES.iter().any(|choice| name.starts_with(choice)))
        .collect();
    let mut expected: BTreeSet<_> =
        Kind::ALL.iter().map(|kind| (constant(kind.name()), kind.code())).collect();
    expected.insert(("DISTKV_OK".into(), 0));
    assert_eq!(defined, expected);
}

#[test]
fn ways_to_read_have_the_numbers_of_the_core() {
    let header = read("../../include/distkv.h");
    for way in [Consistency::Linearizable, Consistency::Lease, Consistency::Stale] {
        let name = format!("{way:?}").to_ascii_uppercase();
        let line = format!("#define DISTKV_CONSISTENCY_{name} {}", way.number());
        assert!(header.lines().any(|found| found == line), "no `{line}`");
    }
}

#[test]
fn what_the_header_declares_is_what_the_library_exports() {
    // Declarations are what is left without comments and macros.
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

/// What the documentation of a function leaves to another one's.
const LIKE_ANOTHER: &str = "@return As distkv_";

#[test]
fn every_function_says_what_threads_may_do_and_how_it_fails() {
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
        let told = comment.contains("hread") || comment.contains(LIKE_ANOTHER);
        assert!(told, "nothing about threads: {code}");
        let fails = code.starts_with("distkv_error *");
        assert!(!fails || comment.contains("@return"), "nothing about failures: {code}");
    }
    assert_eq!(functions, read("symbols.txt").lines().count());
}
