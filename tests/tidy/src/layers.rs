//! Import order within a crate: a module may import only lower ones, so there is no cycle between folders. Tests are exempt.

use crate::source::{File, Token};

/// For a crate: its modules, lowest layer first. Names that share a layer may not import each other. A file that is not listed is
/// below all listed ones.
const LAYERS: &[(&str, &[&str])] = &[
    ("kvcore/crates/storage/src/", &["engine wal"]),
    (
        "kvcore/crates/rpc/src/",
        &["convert", "operation", "link security", "grpc", "pool", "fuzzing"],
    ),
    ("kvcore/crates/raft/src/", &["snapshot", "storage", "replication", "group", "fuzzing"]),
    ("kvcore/crates/state/src/", &["placement", "partition metadata"]),
    (
        "kvcore/crates/node/src/",
        &[
            "storage cache_holders shared_cache lease_marker local_read_metrics saved_changes copy_progress",
            "host",
            "outbox poll_rate pinned_views offline quotas sampler compaction",
            "open_snapshots",
            "context",
            "health",
            "planner",
            "replicas rebalance",
            "admin",
            "metrics",
            "service",
            "lifecycle",
        ],
    ),
    (
        "kvcore/cli/src/",
        &["codec terminal", "logging import", "args output", "config bulk fuzzing", "commands"],
    ),
];

/// Reports imports from a higher or the same layer.
pub fn import_only_below(file: &File) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    if !file.is_rust() || file.is_test() || file.stem() == "lib" {
        return found;
    }
    let tokens = file.tokens();
    for (root, layers) in LAYERS {
        let Some(inside) = file.path().strip_prefix(root) else { continue };
        let module: Vec<_> =
            inside.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        let [name, below @ ..] = module.as_slice() else { continue };
        let height = |name: &str| {
            layers.iter().position(|layer| layer.split(' ').any(|listed| listed == name))
        };
        if height(name).is_none() && !below.is_empty() {
            found.push((1, format!("`{name}` has no layer: add it to tests/tidy/src/layers.rs")));
        }
        for (at, token) in tokens.iter().enumerate() {
            let Some(rest) = path_from(&tokens, at, below.len() + 1) else { continue };
            for (other, line) in modules_after(rest, token.line) {
                if other != *name && height(other).is_some() && height(other) >= height(name) {
                    found
                        .push((line, format!("`{name}` imports `{other}`, which is not below it")));
                }
            }
        }
    }
    found
}

/// Returns the rest of a path that starts at this token and reaches the crate's root, by name or through `depth` `super`s.
fn path_from<'t, 's>(tokens: &'t [Token<'s>], at: usize, depth: usize) -> Option<&'t [Token<'s>]> {
    let (before, rest) = tokens.split_at_checked(at)?;
    match rest.first()?.text {
        "crate" => rest.get(1..),
        "super" if before.last().is_none_or(|token| token.text != "::") => {
            let supers = rest.iter().step_by(2).take_while(|token| token.text == "super").count();
            rest.get(2 * supers - 1..).filter(|_| supers == depth)
        }
        _ => None,
    }
}

/// The modules that a path names right after its root: one for `root::a`, several for
/// `root::{a::x, b}`, and `self` for a root that is not followed by a path.
fn modules_after<'a>(tokens: &[Token<'a>], line: usize) -> Vec<(&'a str, usize)> {
    let mut tokens = tokens.iter();
    match tokens.next() {
        Some(colons) if colons.text == "::" => {}
        _ => return vec![("self", line)],
    }
    match tokens.next() {
        Some(brace) if brace.text == "{" => {}
        Some(name) => return vec![(name.text, name.line)],
        None => return Vec::new(),
    }
    let mut found = Vec::new();
    let mut depth = 1;
    let mut expected = true;
    for token in tokens {
        match token.text {
            "{" => depth += 1,
            "}" => depth -= 1,
            "," => expected |= depth == 1,
            _ if expected => {
                found.push((token.text, token.line));
                expected = false;
            }
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let file = File::new(&format!("kvcore/crates/{path}"), text);
        import_only_below(&file).into_iter().map(|(line, _)| line).collect()
    }

    #[test]
    fn upward_and_sibling_imports_are_reported() {
        assert_eq!(lines("storage/src/wal/a.rs", "\nuse crate::engine;"), [2]);
        let tree = "use crate::{\n  storage::Log,\n  admin::{status, risks},\n  service,\n};";
        assert_eq!(lines("node/src/health/a.rs", tree), [3, 4]);
        assert_eq!(lines("node/src/host.rs", "fn f(x: crate::context::Core) {}"), [1]);
        assert_eq!(lines("storage/src/wal/a.rs", "use super::super::engine::Batch;"), [1]);
        assert_eq!(lines("storage/src/wal/mod.rs", "use super::engine::Batch;"), [1]);
        assert_eq!(lines("storage/src/wal/a.rs", "pub use crate::engine::Batch;"), [1]);
        assert_eq!(lines("storage/src/attic/a.rs", ""), [1]);
        assert_eq!(lines("raft/src/storage/a.rs", "use crate::group::Group;"), [1]);
        assert_eq!(lines("raft/src/lease.rs", "use super::group::Group;"), [1]);
    }

    #[test]
    fn downward_and_same_module_imports_are_allowed() {
        assert_eq!(lines("node/src/service/a.rs", "use crate::{admin, host::Host};"), []);
        let own = "use crate::wal::b; use super::c; pub(crate) fn engine() {} pub(in crate::wal) struct A;";
        assert_eq!(lines("storage/src/wal/a.rs", own), []);
        assert_eq!(lines("storage/src/wal/recovery/a.rs", "use super::super::engine;"), []);
        assert_eq!(lines("raft/src/lib.rs", "pub use crate::group::Group;"), []);
    }

    #[test]
    fn tests_are_exempt() {
        assert_eq!(lines("storage/src/wal/a_test.rs", "use crate::engine::Batch;"), []);
        let inline = "#[cfg(test)]\nmod tests { use crate::engine::Batch; }";
        assert_eq!(lines("storage/src/wal/a.rs", inline), []);
    }
}
