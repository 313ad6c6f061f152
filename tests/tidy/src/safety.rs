//! Confines unsafe code to listed files, and keeps clocks and the runtime out of deterministic code.

use crate::source::File;

/// The only files that may contain unsafe code, to keep it easy to audit.
const UNSAFE: &[&str] = &[
    "bindings/allocator/src/lib.rs",
    "bindings/c/src/process.rs",
    "bindings/c/src/handles.rs",
    "bindings/c/src/bytes.rs",
    "bindings/uniffi/src/direct/mod.rs",
    "bindings/uniffi/src/direct/reads.rs",
    "bindings/uniffi/src/direct/transaction.rs",
    "kvcore/cli/src/child.rs",
    "kvcore/cli/src/malloc.rs",
    "kvcore/src/api/process/exit.rs",
    "kvcore/src/api/process/fork.rs",
    "kvcore/src/api/process/stack.rs",
    "kvcore/crates/storage/src/engine/rocks/extension.rs",
    "kvcore/crates/storage/src/engine/rocks/owner.rs",
    "kvcore/crates/runtime/src/os/apple.rs",
    "kvcore/crates/runtime/src/os/credentials.rs",
    "kvcore/crates/runtime/src/os/shared_memory.rs",
    "python/src/convert/buffer.rs",
    "python/src/runtime/process_exit.rs",
    "python/src/runtime/sigterm/action.rs",
    "python/src/runtime/sigterm/parent.rs",
    "python/src/runtime/thread_exit.rs",
    "tests/sim/src/machine/calls.rs",
    "tests/sim/src/machine/files.rs",
    "tests/sim/src/machine/paths.rs",
    "tests/sim/src/machine/sockets.rs",
    "tests/sim/src/machine/context.rs",
];

/// `unsafe` appears only in the listed files. The C binding may also use unsafe attributes to export symbols,
/// and tests are exempt so that they can call those.
pub fn unsafe_only_in_allowlist(file: &File) -> Vec<(usize, String)> {
    if UNSAFE.contains(&file.path()) || file.is_test() {
        return Vec::new();
    }
    let exports = file.path().starts_with("bindings/c/src/");
    let tokens = file.tokens();
    let mut before = ["", ""];
    let mut found = Vec::new();
    for token in &tokens {
        if token.text == "unsafe" && !(exports && before == ["#", "["]) {
            found.push((
                token.line,
                format!("unsafe code is allowed only in {}", UNSAFE.join(", ")),
            ));
        }
        before = [before[1], token.text];
    }
    found
}

/// The pure layers and all `apply` modules use no runtime or clock: their results must be identical on every
/// replica and in every simulation run.
pub fn no_runtime_and_no_clock(file: &File) -> Vec<(usize, String)> {
    let path = file.path();
    let pure = path.starts_with("kvcore/crates/types/src/")
        || path.starts_with("kvcore/crates/state/src/placement/")
        || (path.starts_with("kvcore/crates/") && file.stem() == "apply")
        || (path.starts_with("kvcore/crates/") && file.folders().any(|folder| folder == "apply"));
    if !pure || file.is_test() {
        return Vec::new();
    }
    let tokens = file.tokens();
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let ahead = |steps: usize| tokens.get(at + steps).map_or("", |next| next.text);
        let violation = match token.text {
            "tokio" => Some("no runtime here: `tokio`"),
            "SystemTime" => Some("no clock here: `SystemTime`"),
            "Instant" if ahead(1) == "::" && ahead(2) == "now" => {
                Some("no clock here: `Instant::now`")
            }
            "elapsed" if ahead(1) == "(" => Some("no clock here: `elapsed`"),
            _ => None,
        };
        if let Some(message) = violation {
            found.push((token.line, message.to_owned()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_is_reported_outside_the_allowlist() {
        let count = |path, text| unsafe_only_in_allowlist(&File::new(path, text)).len();
        assert_eq!(
            count(
                "kvcore/crates/storage/src/wal/a.rs",
                "unsafe { x() }\nunsafe impl Send for X {}"
            ),
            2
        );
        assert_eq!(count("bindings/c/src/calls.rs", "unsafe { x() }"), 1);
        assert_eq!(
            count("bindings/c/src/calls.rs", "#[unsafe(no_mangle)]\npub extern \"C\" fn f() {}"),
            0
        );
        assert_eq!(count("kvcore/crates/storage/src/wal/a.rs", "#[unsafe(no_mangle)]"), 1);
        assert_eq!(count("bindings/c/src/process.rs", "unsafe { x() }"), 0);
        assert_eq!(
            count("kvcore/crates/storage/src/wal/a.rs", "// unsafe\n#![deny(unsafe_code)]"),
            0
        );
    }

    #[test]
    fn clocks_and_runtimes_are_reported_in_deterministic_code() {
        let count = |path, text| no_runtime_and_no_clock(&File::new(path, text)).len();
        let text =
            "use tokio::time; let a = std::time::Instant::now(); SystemTime::now(); a.elapsed();";
        assert_eq!(count("kvcore/crates/types/src/a.rs", text), 4);
        assert_eq!(count("kvcore/crates/state/src/partition/apply.rs", text), 4);
        assert_eq!(count("kvcore/crates/state/src/placement/ring/b.rs", text), 4);
        assert_eq!(count("kvcore/crates/node/src/host.rs", text), 0);
        assert_eq!(count("kvcore/crates/types/src/a.rs", "fn f(at: Instant) -> Duration {}"), 0);
        assert_eq!(count("kvcore/crates/types/src/a_test.rs", text), 0);
    }
}
