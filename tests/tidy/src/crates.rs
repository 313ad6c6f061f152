//! Confines openraft, RocksDB, tonic and object_store to one layer each, so that replacing one changes only that layer.

use crate::source::{File, Token};

/// Restricted crates and the paths that may use them. Benchmarks use them for baselines.
const RESTRICTED: &[(&[&str], &[&str])] = &[
    (&["openraft"], &["kvcore/src/raft/"]),
    (&["rocksdb", "librocksdb_sys"], &["kvcore/src/engine/rocks/", "tests/bench/"]),
    (&["object_store", "hyper_rustls"], &["kvcore/src/archive/store/"]),
    (
        &["hyper_util"],
        &["kvcore/src/rpc/", "kvcore/src/archive/store/http.rs", "kvcore/tests/it/tls_cluster.rs"],
    ),
    // The listed tests use raw gRPC clients or check the schema.
    (
        &["tonic", "tonic_prost", "prost", "prost_types", "http_body", "hyper"],
        &[
            "kvcore/src/rpc/",
            "kvcore/tests/it/grpc.rs",
            "kvcore/tests/it/access.rs",
            "kvcore/tests/it/access_table.rs",
            "kvcore/tests/it/tls_cluster.rs",
            "kvcore/tests/it/coordination_service.rs",
            "kvcore/tests/it/protocol.rs",
            "kvcore/tests/it/key_groups.rs",
            "kvcore/tests/it/queues_service.rs",
            "kvcore/tests/it/caller_limits.rs",
            "kvcore/tests/it/generated_clients.rs",
            "tests/bench/",
        ],
    ),
];

/// Paths that may use only the public API.
const BINDINGS: &[&str] = &["bindings/", "python/", "examples/standalone/"];

/// A restricted crate is used only in its allowed paths. This also applies to tests.
pub fn confined_to_layer(file: &File) -> Vec<(usize, String)> {
    let path = file.path();
    if path.ends_with("build.rs") {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (names, allowed) in RESTRICTED {
        if allowed.iter().any(|prefix| path.starts_with(prefix)) {
            continue;
        }
        for token in file.tokens_with_tests() {
            if names.contains(&token.text) {
                found.push((
                    token.line,
                    format!("`{}` may be used only inside {}", token.text, allowed.join(", ")),
                ));
            }
        }
    }
    found
}

/// Bindings use only `kvcore::api` from the core.
pub fn bindings_use_the_api(file: &File) -> Vec<(usize, String)> {
    if !BINDINGS.iter().any(|folder| file.path().starts_with(folder)) {
        return Vec::new();
    }
    let tokens = file.tokens();
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        if token.text != "kvcore" {
            continue;
        }
        for (name, line) in modules_after(tokens.get(at + 1..).unwrap_or_default(), token.line) {
            if name != "api" {
                found
                    .push((line, format!("`kvcore::{name}`: bindings may use only `kvcore::api`")));
            }
        }
    }
    found
}

/// The modules that a path names right after its root: one for `root::a`, several for
/// `root::{a::x, b}`, and `self` for a root that is not followed by a path.
pub(crate) fn modules_after<'a>(tokens: &[Token<'a>], line: usize) -> Vec<(&'a str, usize)> {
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

    fn violations(path: &str, text: &str) -> usize {
        confined_to_layer(&File::new(path, text)).len()
    }

    #[test]
    fn restricted_crates_are_confined_to_their_layer() {
        assert_eq!(violations("kvcore/src/partition/apply.rs", "use openraft::Raft;"), 1);
        assert_eq!(violations("kvcore/src/engine/memory.rs", "fn f() -> rocksdb::DB {}"), 1);
        assert_eq!(
            violations(
                "kvcore/src/node/service/dispatch.rs",
                "use {tonic::Status, prost::Message};"
            ),
            2
        );
        assert_eq!(violations("examples/standalone/src/main.rs", "use tonic::Status;"), 1);
        assert_eq!(violations("kvcore/src/engine/rocks/mod.rs", "use rocksdb::DB;"), 0);
        assert_eq!(violations("kvcore/src/raft/group/mod.rs", "use openraft::Raft;"), 0);
        assert_eq!(
            violations("kvcore/src/wal/a.rs", "#[cfg(test)] mod tests { use tonic::Status; }"),
            1
        );
        assert_eq!(violations("kvcore/build.rs", "tonic::x"), 0);
    }

    #[test]
    fn comments_strings_and_similar_names_are_ignored() {
        assert_eq!(
            violations("kvcore/src/wal/mod.rs", "//! openraft wants this.\nlet x = \"rocksdb\";"),
            0
        );
        assert_eq!(violations("kvcore/src/wal/mod.rs", "let rocksdb_like = 1;"), 0);
    }

    #[test]
    fn bindings_may_use_only_the_api() {
        let count = |text| bindings_use_the_api(&File::new("python/src/lib.rs", text)).len();
        assert_eq!(count("use kvcore::api::{Node, Client};"), 0);
        assert_eq!(count("use kvcore::{api::Node, types::Error, node::x::{y, z}};"), 2);
        assert_eq!(count("use kvcore as core;"), 1);
        assert_eq!(count("let e: kvcore::types::Error = x;"), 1);
        assert_eq!(bindings_use_the_api(&File::new("tests/sim/a.rs", "use kvcore::raft;")), []);
    }
}
