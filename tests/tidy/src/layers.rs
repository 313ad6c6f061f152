//! Import order: a module may import only lower layers, so there is no cycle between folders. Tests are exempt.

use crate::crates::modules_after;
use crate::source::{File, Token};

/// For a crate and a module in it (none for the root): its children, lowest layer first. Names that share a layer may
/// not import each other. A file that is not listed is below all listed ones.
const LAYERS: &[(&str, Option<&str>, &[&str])] = &[
    (
        CORE,
        None,
        &[
            "types",
            "placement engine wal backup tasks",
            "archive rpc",
            "raft client",
            "partition metadata",
            "node",
            "api renamed",
        ],
    ),
    (CORE, Some("rpc"), &["convert", "operation", "link security", "grpc", "pool", "fuzzing"]),
    (CORE, Some("raft"), &["snapshot", "storage", "replication", "group", "fuzzing"]),
    (
        CORE,
        Some("node"),
        &[
            "storage lease_marker local_read_metrics",
            "host",
            "outbox poll_rate pinned_views offline quotas sampler compaction",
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
        "examples/standalone/src/",
        None,
        &["codec terminal", "logging import", "args output", "config bulk fuzzing", "commands"],
    ),
];
const CORE: &str = "kvcore/src/";

/// Reports imports from a higher or the same layer.
pub fn import_only_below(file: &File) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    if !file.is_rust() || file.is_test() || file.stem() == "lib" {
        return found;
    }
    let tokens = file.tokens();
    for (root, parent, layers) in LAYERS {
        let Some(inside) = file.path().strip_prefix(root) else { continue };
        let module: Vec<_> =
            inside.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        let Some([name, below @ ..]) = module.strip_prefix(parent.as_slice()) else { continue };
        let height = |name: &str| {
            layers.iter().position(|layer| layer.split(' ').any(|listed| listed == name))
        };
        if height(name).is_none() && !below.is_empty() {
            found.push((1, format!("`{name}` has no layer: add it to tests/tidy/src/layers.rs")));
        }
        for (at, token) in tokens.iter().enumerate() {
            let Some(rest) = path_from(*parent, &tokens, at, below.len() + 1) else { continue };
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

/// Returns the rest of a path that starts at this token and reaches `parent`, by name or through `depth` `super`s.
fn path_from<'t, 's>(
    parent: Option<&str>,
    tokens: &'t [Token<'s>],
    at: usize,
    depth: usize,
) -> Option<&'t [Token<'s>]> {
    let (before, rest) = tokens.split_at_checked(at)?;
    match (rest.first()?.text, parent) {
        ("crate", None) => rest.get(1..),
        ("crate", Some(parent)) if rest.get(2)?.text == parent => rest.get(3..),
        ("super", _) if before.last().is_none_or(|token| token.text != "::") => {
            let supers = rest.iter().step_by(2).take_while(|token| token.text == "super").count();
            rest.get(2 * supers - 1..).filter(|_| supers == depth)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        import_only_below(&File::new(path, text)).into_iter().map(|(line, _)| line).collect()
    }

    #[test]
    fn upward_and_sibling_imports_are_reported() {
        assert_eq!(lines("kvcore/src/types/a.rs", "use crate::wal::Wal;"), [1]);
        assert_eq!(lines("kvcore/src/wal/a.rs", "\nuse crate::engine;"), [2]);
        assert_eq!(
            lines(
                "kvcore/src/raft/a.rs",
                "use crate::{\n  types::Error,\n  client::{router, retry},\n  node,\n};"
            ),
            [3, 4]
        );
        assert_eq!(lines("kvcore/src/raft/a.rs", "fn f(x: crate::api::Node) {}"), [1]);
        assert_eq!(lines("kvcore/src/wal/a.rs", "use super::super::rpc::Peer;"), [1]);
        assert_eq!(lines("kvcore/src/wal/mod.rs", "use super::rpc::Peer;"), [1]);
        assert_eq!(lines("kvcore/src/types/config/node.rs", "use super::super::super::rpc;"), [1]);
        assert_eq!(lines("kvcore/src/wal/a.rs", "pub use crate::rpc::Peer;"), [1]);
        assert_eq!(lines("kvcore/src/wal/a.rs", "f(crate::node::port())"), [1]);
        assert_eq!(lines("kvcore/src/attic/a.rs", ""), [1]);
        assert_eq!(lines("kvcore/src/raft/storage/a.rs", "use crate::raft::group::Group;"), [1]);
        assert_eq!(lines("kvcore/src/raft/lease.rs", "use super::group::Group;"), [1]);
    }

    #[test]
    fn downward_and_same_module_imports_are_allowed() {
        assert_eq!(lines("kvcore/src/api/a.rs", "use crate::{types, node::Host, raft};"), []);
        assert_eq!(
            lines(
                "kvcore/src/wal/a.rs",
                "use crate::wal::b; use super::c; pub(crate) fn raft() {} pub(in crate::wal) struct Node;"
            ),
            []
        );
        assert_eq!(
            lines("kvcore/src/types/config/node.rs", "use super::super::node; use super::cluster;"),
            []
        );
        assert_eq!(lines("kvcore/src/lib.rs", "pub use crate::api::Node;"), []);
    }

    #[test]
    fn tests_are_exempt() {
        assert_eq!(lines("kvcore/src/wal/a_test.rs", "use crate::node::Node;"), []);
        assert_eq!(
            lines("kvcore/src/wal/a.rs", "#[cfg(test)]\nmod tests { use crate::node::Node; }"),
            []
        );
    }
}
