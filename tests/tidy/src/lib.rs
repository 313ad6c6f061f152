//! Repository rules that the compiler does not check.
//!
//! Each [`Rule`] maps one file to its violations: [`crates`] (where a dependency may be used), [`layers`] (import order),
//! [`safety`] (unsafe code, clocks, runtimes) and [`style`] (names, sizes, headers). [`source`] is their lexer.
//! `tests/tree.rs` applies them to the repository. There are no per-file exceptions: change the rule instead.

pub mod crates;
pub mod layers;
pub mod safety;
pub mod source;
pub mod style;

use source::File;

/// A rule violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The file, relative to the root of the repository.
    pub path: String,
    /// The 1-based line number.
    pub line: usize,
    /// The problem and its fix.
    pub message: String,
}

/// A named check on one file.
#[derive(Clone, Copy)]
pub struct Rule {
    /// A short name, as printed before each violation.
    pub name: &'static str,
    /// Returns the violations as 1-based line numbers and messages.
    pub check: fn(&File) -> Vec<(usize, String)>,
}

impl Rule {
    /// The violations of this rule in one file.
    pub fn violations(&self, file: &File) -> Vec<Violation> {
        (self.check)(file)
            .into_iter()
            .map(|(line, message)| Violation {
                path: file.path().to_owned(),
                line,
                message: format!("{}: {message}", self.name),
            })
            .collect()
    }
}

/// All rules, in the order in which they are applied.
pub const RULES: &[Rule] = &[
    Rule { name: "crate-in-its-layer", check: crates::confined_to_layer },
    Rule { name: "layers", check: layers::import_only_below },
    Rule { name: "pure", check: safety::no_runtime_and_no_clock },
    Rule { name: "unsafe-allowlist", check: safety::unsafe_only_in_allowlist },
    Rule { name: "file-name", check: style::descriptive_name },
    Rule { name: "file-size", check: style::bounded_size },
    Rule { name: "folder-doc", check: style::has_module_overview },
    Rule { name: "file-doc", check: style::begins_with_docs },
    Rule { name: "no-private-references", check: style::no_private_references },
];

/// Every violation of every rule in a file.
pub fn check(path: &str, text: &str) -> Vec<Violation> {
    let file = File::new(path, text);
    RULES.iter().flat_map(|rule| rule.violations(&file)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines that violate the named rule.
    fn lines(rule: &str, path: &str, text: &str) -> Vec<usize> {
        let rule = RULES.iter().find(|candidate| candidate.name == rule).unwrap();
        rule.violations(&File::new(path, text)).iter().map(|found| found.line).collect()
    }

    #[test]
    fn a_violation_reports_its_rule_file_and_line() {
        let found = check(
            "kvcore/crates/storage/src/wal/mod.rs",
            "//! a\n//! b\n//! c\n//! d\n//! e\nuse rocksdb::DB;\n",
        );
        assert_eq!(found.len(), 1, "{found:?}");
        let violation = &found[0];
        assert_eq!(
            (violation.path.as_str(), violation.line),
            ("kvcore/crates/storage/src/wal/mod.rs", 6)
        );
        assert!(violation.message.starts_with("crate-in-its-layer: `rocksdb`"), "{violation:?}");
    }

    #[test]
    fn each_rule_catches_its_bad_example_and_passes_its_good_one() {
        let long = "x\n".repeat(501);
        let fine = "x\n".repeat(500);
        let examples: &[(&str, &str, &str, &str, &str)] = &[
            (
                "crate-in-its-layer",
                "kvcore/crates/storage/src/wal/a.rs",
                "use rocksdb::DB;",
                "kvcore/crates/storage/src/engine/rocks/a.rs",
                "use rocksdb::DB;",
            ),
            (
                "layers",
                "kvcore/crates/storage/src/wal/a.rs",
                "use crate::engine::Engine;",
                "kvcore/crates/storage/src/wal/a.rs",
                "use crate::wal::Log;",
            ),
            (
                "pure",
                "kvcore/crates/state/src/placement/a.rs",
                "let now = Instant::now();",
                "kvcore/crates/node/src/a.rs",
                "let now = Instant::now();",
            ),
            (
                "unsafe-allowlist",
                "kvcore/crates/storage/src/wal/a.rs",
                "unsafe { go() }",
                "kvcore/src/api/process/fork.rs",
                "unsafe { go() }",
            ),
            (
                "file-name",
                "kvcore/crates/node/src/utils.rs",
                "",
                "kvcore/crates/node/src/host.rs",
                "",
            ),
            ("file-size", "python/distkv/a.py", &long, "python/distkv/a.py", &fine),
            (
                "folder-doc",
                "kvcore/crates/storage/src/wal/mod.rs",
                "//! Short.\n",
                "kvcore/crates/storage/src/wal/mod.rs",
                "//! a\n//!\n//! b\n//! c\n//! d\n",
            ),
            (
                "file-doc",
                "kvcore/crates/storage/src/wal/a.rs",
                "use x;",
                "kvcore/crates/storage/src/wal/a.rs",
                "//! What this is.\n",
            ),
            (
                "no-private-references",
                "README.md",
                "see FINDINGS for why",
                "README.md",
                "see docs/adr for why",
            ),
        ];
        for (rule, bad_path, bad, good_path, good) in examples {
            assert_ne!(
                lines(rule, bad_path, bad),
                Vec::<usize>::new(),
                "{rule} misses its bad example"
            );
            assert_eq!(
                lines(rule, good_path, good),
                Vec::<usize>::new(),
                "{rule} rejects its good example"
            );
        }
        let tried: Vec<&str> = examples.iter().map(|example| example.0).collect();
        let all: Vec<&str> = RULES.iter().map(|rule| rule.name).collect();
        assert_eq!(tried, all, "a rule without an example");
    }
}
