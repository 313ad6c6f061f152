#!/usr/bin/env bash
# Gives inputs to the targets of tests/fuzz under libFuzzer: fuzz.sh MINUTES TARGET..
#
# What it finds to be new goes on from run to run, in the user's cache. An input that breaks something is kept in
# dist/fuzz: tests/fuzz/corpus/TARGET is the place for it, where the ordinary tests have it from then on.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

minutes=$1
shift

if ! cargo +nightly --version >/dev/null 2>&1; then
    echo 'fuzz: libFuzzer needs nightly Rust: rustup toolchain install nightly --profile minimal' >&2
    exit 1
fi

# A separate target directory, because everything is instrumented for coverage.
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}/fuzz
PATH=$PATH:$cache/bin
cargo +nightly fuzz --version >/dev/null 2>&1 || cargo install --locked --debug --root "$cache" cargo-fuzz
# Threads of a node that lives to the end hold what looks like leaks to the address sanitizer.
export ASAN_OPTIONS="${ASAN_OPTIONS:+$ASAN_OPTIONS:}detect_leaks=0"
build=(--fuzz-dir tests/fuzz --target-dir "$cache/target" --features libfuzzer --codegen-units 16)
for target in "$@"; do
    cargo +nightly fuzz build "${build[@]}" "$target"
done
failed=
for target in "$@"; do
    mkdir -p "$cache/corpus/$target" "dist/fuzz/$target"
    printf 'fuzz: %s for %s minutes\n' "$target" "$minutes"
    cargo +nightly fuzz run "${build[@]}" "$target" \
        "$cache/corpus/$target" "tests/fuzz/corpus/$target" -- \
        -max_total_time=$((minutes * 60)) -timeout=30 -max_len=1024 -rss_limit_mb=4096 -print_final_stats=1 \
        -artifact_prefix="$PWD/dist/fuzz/$target/" || failed="$failed $target"
done
if [ -n "$failed" ]; then
    printf 'fuzz: broken:%s; the inputs are in dist/fuzz\n' "$failed" >&2
    exit 1
fi
