#!/usr/bin/env bash
# Type-checks the client-only libraries for other platforms. Compiles no C, links nothing and runs nothing.
set -euo pipefail
cd "$(dirname "$0")/.."

targets=("$@")
[ "$#" -gt 0 ] || targets=(aarch64-unknown-linux-gnu aarch64-apple-darwin aarch64-apple-ios aarch64-linux-android)
rustup target add "${targets[@]}"
export ROCKSDB_LIB_DIR=unused
# shellcheck source=scripts/env.sh
. scripts/env.sh

# The C code of ring and jemalloc needs each platform's SDK. An override for a `links` name skips the build script.
links=$(cargo metadata --locked --format-version 1 | grep -oP '"links":"\Kring_core_[0-9_]+')
for target in "${targets[@]}"; do
    cargo check --locked --target "$target" --config "target.$target.$links.rustc-link-lib=[]" \
        --config "target.$target.jemalloc.rustc-link-lib=[]" \
        -p distkv-uniffi -p distkv-c --no-default-features --features client-only
    echo "ok      $target"
done
