#!/usr/bin/env bash
# Looks for what neither the compiler nor an ordinary test sees: undefined behaviour where the C ABI follows pointers (Miri), and data
# races between the threads of a node (ThreadSanitizer). Without RocksDB, which neither of them knows.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if ! cargo +nightly miri --version >/dev/null 2>&1 ||
    [ ! -d "$(rustc +nightly --print sysroot)/lib/rustlib/src/rust/library" ]; then
    printf 'races: this wants more than a stable Rust. To have it:\n  %s\n' \
        'rustup toolchain install nightly --profile minimal --component miri,rust-src' >&2
    exit 1
fi

export ROCKSDB_LIB_DIR=unused
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}
host=$(rustc +nightly -vV | sed -n 's/^host: //p')

# Miri has no signals and no network, so what needs a node is left out; and one that leaks on purpose.
CARGO_TARGET_DIR=$cache/miri MIRIFLAGS=-Zmiri-disable-isolation \
    cargo +nightly miri test --locked -p distkv-c --no-default-features --lib -- \
    bytes:: call_options:: error:: handles:: options:: --skip and_leaks

# The standard library has to be built with it, or each of its locks looks like a race.
CARGO_TARGET_DIR=$cache/races RUSTFLAGS=-Zsanitizer=thread TSAN_OPTIONS=halt_on_error=1 \
    cargo +nightly test --locked -Zbuild-std --target "$host" -p 'kvcore*' --no-default-features --lib
