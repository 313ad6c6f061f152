#!/usr/bin/env bash
# Verifies the packages of the Rust crates. Then vendors the commit HEAD into a project outside the checkout, and runs that
# offline: with RocksDB, through abrupt exits, and without RocksDB.
#
# To save time it links the cached RocksDB, but with its static destructors, as the rocksdb crate would build it.
# PLAIN=1 leaves RocksDB to that crate.
set -euo pipefail
cd "$(dirname "$0")/.."

root=$PWD
if [ -z "${PLAIN:-}" ]; then
    rocksdb=$(scripts/rocksdb.sh)
    export ROCKSDB_LIB_DIR=${rocksdb%-no-destructors}/lib ROCKSDB_INCLUDE_DIR=$rocksdb/include ROCKSDB_STATIC=1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# A new directory, because cargo assumes that a packaged version never changes.
export CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
unset RUSTC_WORKSPACE_WRAPPER

fail() {
    printf 'test-crate: %s\n' "$*" >&2
    exit 1
}

cargo package --quiet --locked --allow-dirty -p 'kvcore*' -p distkv
echo 'ok      cargo package'

cargo new --quiet --vcs none "$work/quickstart"
cd "$work/quickstart"
cp "$root/Cargo.lock" .
cargo add --quiet distkv --no-default-features --features serde --git "file://$root" --rev "$(git -C "$root" rev-parse HEAD)"
cargo add --quiet tokio --features macros,rt-multi-thread,signal
printf '\n[features]\ndefault = ["distkv/default"]\n' >>Cargo.toml
# The guide's quick start is the program, and a test calls its other examples.
awk 'BEGIN { print "#![allow(dead_code)]" } /^```$/ { on = 0 } on; $0 == "```rust" { on = 1 }' "$root/docs/rust.md" >src/main.rs
printf '#[cfg(test)]\nmod examples;\n' >>src/main.rs
cp "$root/tests/docs/callers/examples.rs" src
cp -r "$root/bindings/rust/examples" .
mkdir .cargo
cargo vendor >config.toml 2>vendor.log || fail "$(cat vendor.log)"
mv config.toml .cargo/

export CARGO_HOME=$work/empty
cargo build --quiet --frozen
"$root/scripts/test-quick-start.sh" "$CARGO_TARGET_DIR/debug/quickstart"
cargo test --quiet --frozen --bin quickstart
echo 'ok      vendored build'

cargo build --quiet --frozen --example abrupt_exit
for millis in $(seq 0 3 300); do
    status=0
    timeout 60 "$CARGO_TARGET_DIR/debug/examples/abrupt_exit" "$millis" || status=$?
    [ "$status" = 42 ] || fail "an exit after $millis ms ended with status $status"
done
echo 'ok      exit with an open node'

cp -r data before
! STORE_URL=./data timeout 3600 cargo run --quiet --frozen --no-default-features 2>error || fail 'a build without RocksDB opened a data directory'
grep -q 'Unsupported.*rocksdb' error || fail "$(cat error)"
diff -r before data
echo 'ok      no data directory without RocksDB'
