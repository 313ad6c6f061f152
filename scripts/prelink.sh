#!/usr/bin/env bash
# Reduces a static library to what its shared library exports, so that a program can link another RocksDB or Rust library beside it.
# Usage: prelink.sh STATIC SHARED OUTPUT
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
nm --dynamic --defined-only --portability "$2" | cut -d ' ' -f 1 >"$work/exports"
sed 's/^/--require-defined=/' "$work/exports" >"$work/options"
ld --relocatable --force-group-allocation --gc-sections --strip-debug "@$work/options" "$1" -o "$work/distkv.o"
objcopy --keep-global-symbols="$work/exports" --strip-unneeded --remove-section='.llvm*' "$work/distkv.o"
# g++ gives the static variables of inline functions a binding that objcopy makes local only once it is weak.
nm --defined-only --portability "$work/distkv.o" | awk '$2 == "u" { print "--weaken-symbol=" $1 }' >"$work/unique"
objcopy "@$work/unique" "$work/distkv.o"
objcopy --keep-global-symbols="$work/exports" "$work/distkv.o"
ar rcsD "$work/library.a" "$work/distkv.o"
install -m 644 "$work/library.a" "$3.$$"
mv "$3.$$" "$3"
