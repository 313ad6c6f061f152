#!/usr/bin/env bash
# Packs a wheel for the tests from an extension that is already compiled: `quick-wheel.sh EXTENSION DIRECTORY`.
# maturin would compile the Python package alone, whose dependencies then have other features, and so the core again.
set -euo pipefail
cd "$(dirname "$0")/.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
.venv/bin/maturin pep517 write-dist-info --manifest-path python/Cargo.toml --interpreter "$PWD/.venv/bin/python" \
    --metadata-directory "$work" >/dev/null
rsync --recursive --exclude=__pycache__ python/distkv "$work/"
strip -o "$work/distkv/_native.abi3.so" "$1"
mkdir -p "$2"
.venv/bin/python -m wheel pack --dest-dir "$2" "$work"
