//! Confines a dependency to one folder of its crate, so that replacing it changes only that folder. The manifests say which
//! crates may use it at all.

use crate::source::File;

/// For a crate: its restricted dependencies, and the folder that may use them.
const RESTRICTED: &[(&str, &[&str], &str)] = &[
    ("kvcore/crates/storage/src/", &["rocksdb", "librocksdb_sys"], "engine/rocks/"),
    ("kvcore/crates/archive/src/", &["object_store", "hyper_rustls", "hyper_util"], "store/"),
];

/// A restricted dependency is used only in its folder. This also applies to tests.
pub fn confined_to_layer(file: &File) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (root, names, folder) in RESTRICTED {
        if file.path().strip_prefix(root).is_none_or(|inside| inside.starts_with(folder)) {
            continue;
        }
        for token in file.tokens_with_tests() {
            if names.contains(&token.text) {
                let message = format!("`{}` may be used only inside {root}{folder}", token.text);
                found.push((token.line, message));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(path: &str, text: &str) -> usize {
        confined_to_layer(&File::new(&format!("kvcore/crates/{path}"), text)).len()
    }

    #[test]
    fn restricted_crates_are_confined_to_their_folder() {
        assert_eq!(violations("storage/src/engine/memory.rs", "fn f() -> rocksdb::DB {}"), 1);
        assert_eq!(violations("storage/src/engine/rocks/mod.rs", "use rocksdb::DB;"), 0);
        assert_eq!(violations("archive/src/head.rs", "use {object_store::a, hyper_util::b};"), 2);
        assert_eq!(
            violations("storage/src/wal/a.rs", "#[cfg(test)] mod tests { use rocksdb::DB; }"),
            1
        );
        assert_eq!(violations("rpc/src/http.rs", "use hyper_util::rt;"), 0);
    }

    #[test]
    fn comments_strings_and_similar_names_are_ignored() {
        assert_eq!(
            violations("storage/src/wal/mod.rs", "//! rocksdb wants this.\nlet x = \"rocksdb\";"),
            0
        );
        assert_eq!(violations("storage/src/wal/mod.rs", "let rocksdb_like = 1;"), 0);
    }
}
