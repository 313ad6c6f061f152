#!/usr/bin/env bash
# Builds a part of an older commit once, in the user's cache, and prints its path: `scripts/older.sh COMMIT [PART]`.
#
#   program   the `distkv` binary (default); if COMMIT is itself an executable, that is printed
#   library   the C library, libdistkv.so.0
#   source    the source tree
set -euo pipefail

fail() {
    printf 'older: %s\n' "$*" >&2
    exit 1
}

[ "$#" -ge 1 ] || fail 'usage: older.sh COMMIT [program|library|source]'
[ "$#" -eq 1 ] && [ -f "$1" ] && [ -x "$1" ] && exec realpath "$1"

cd "$(dirname "${BASH_SOURCE[0]}")/.."
commit=$(git rev-parse --verify --quiet "$1^{commit}") ||
    fail "'$1' is neither a program nor a commit of this clone; in a shallow clone, run 'git fetch --unshallow'"
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}/older/$commit
part=${2:-program}
case $part in
program) result=$cache/distkv ;;
library) result=$cache/libdistkv.so.0 ;;
source) result=$cache/$part ;;
*) fail "unknown part '$part'" ;;
esac

extract_source() {
    rm -rf "$cache/source.new"
    mkdir "$cache/source.new"
    git archive "$commit" | tar -x -C "$cache/source.new"
    # Cargo puts no hash in the file name of a shared library, so under its own name the old one would overwrite the
    # current one in the shared build directory. The soname comes from build.rs and does not change.
    sed -i -E "s/^name = \"(distkv|distkv_uniffi|distkv_native)\"$/name = \"\1_$commit\"/" \
        "$cache/source.new"/{bindings/c,bindings/uniffi,python}/Cargo.toml
    mv "$cache/source.new" "$cache/source"
}

# Shares intermediate files with the quick build, so dependencies are not compiled again. Those of workspace crates
# have a different hash in each source tree (see env.sh). Final artifacts go to a private directory.
build() (
    # The current profiles, which end the manifest, replace the old ones: the dependencies were compiled with them.
    { git show "$commit:Cargo.toml" | sed '/^\[profile\./,$d' && sed -n '/^\[profile\./,$p' Cargo.toml; } >"$cache/source/Cargo.toml"
    cd "$cache/source"
    # shellcheck source=/dev/null
    . scripts/env.sh
    export CARGO_BUILD_BUILD_DIR=${CARGO_BUILD_BUILD_DIR:-$CARGO_TARGET_DIR}
    export CARGO_TARGET_DIR=$cache/target
    # The packages and the test target select the same features of the dependencies as `make test` does.
    CARGO_INCREMENTAL=0 cargo build --locked --workspace --test tree --lib --bin distkv
    out=$CARGO_TARGET_DIR/debug
    strip --strip-debug -o "$cache/partial" "$out/libdistkv_$commit.so"
    mv "$cache/partial" "$cache/libdistkv.so.0"
    strip --strip-debug -o "$cache/partial" "$out/distkv"
    mv "$cache/partial" "$cache/distkv"
    rm -rf "$cache/target"
)

# Each part is renamed into place when it is complete, so only builders need the lock.
if [ ! -e "$result" ]; then
    mkdir -p "$cache"
    exec 9>"$cache/lock"
    flock 9
    [ -e "$cache/source" ] || extract_source
    [ -e "$result" ] || build >&2 9>&-
fi
printf '%s\n' "$result"
