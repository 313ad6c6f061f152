#!/usr/bin/env bash
# Runs an instrumented build under load, and writes a profile for profile-guided optimization:
#
#   train.sh PROFILE
#
# A profile identifies functions by symbol name, so it fits only builds of this checkout with the same CARGO_BUILD_TARGET and
# CARGO_INCREMENTAL.
set -euo pipefail

counts=$(realpath -m "${1:?usage: train.sh PROFILE}")
cd "$(dirname "$0")/.."
# shellcheck source=scripts/env.sh
. "${SOURCE_COPY:-.}/scripts/env.sh"

sysroot=$(rustc --print sysroot)
tool=$sysroot/lib/rustlib/$(rustc -vV | sed -n 's/^host: //p')/bin/llvm-profdata
if [ ! -x "$tool" ]; then
    command -v rustup >/dev/null || {
        printf 'train: the compiler has no llvm-profdata at %s\n' "$tool" >&2
        exit 1
    }
    rustup component add llvm-tools >&2
fi

mkdir -p "$(dirname "$counts")" dist/data
raw=$(mktemp -d "$PWD/dist/data/counts.XXXXXX")
trap 'rm -rf "$raw"' EXIT

# Build scripts may be instrumented too. Their counts go to a directory that is not merged.
export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/counting
export RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-generate=$CARGO_TARGET_DIR/raw"
cargo build --release --locked --manifest-path "${SOURCE_COPY:-.}/Cargo.toml" -p distkv-standalone -p bench --bin distkv --bin compare

export LLVM_PROFILE_FILE=$raw/%p.profraw TMPDIR=$PWD/dist/data
built=$CARGO_TARGET_DIR/${CARGO_BUILD_TARGET:-}/release
load() { DISTKV_BIN=$built/distkv "$built/compare" --keys 20000 --rounds 1 --seconds 1 --warm-up 0.2 "$@"; }
# Code that no load runs is optimized for size.
load --systems distkv,auto,embedded --loads puts,ycsb-b,lease-gets,batches,transfers,ycsb-e --in-flight 1,256
load --systems distkv,grpc --loads puts,ycsb-b --in-flight 64 --clients 64
"$tool" merge -o "$counts" "$raw"/*.profraw
