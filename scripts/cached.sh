#!/usr/bin/env bash
# Runs a build command, or restores its outputs if any clone last built them from the same inputs:
#
#   cached.sh NAME 'INPUT FILES' 'OUTPUT PATHS' COMMAND...
#
# Cargo goes by paths and modification times, so it would optimize the core again in every clone. The key here covers
# the contents of the inputs, the build rules, the toolchain and its settings. One entry is kept for each NAME.
# NO_CACHE=1 bypasses the cache.
set -euo pipefail
cd "$(dirname "$0")/.."

name=$1
read -r -a inputs <<<"$2"
read -r -a outputs <<<"$3"
shift 3
[ -z "${NO_CACHE:-}" ] || exec "$@"
folder=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}/products/$name

key() {
    {
        sha256sum "${inputs[@]}" Makefile scripts/{cached,env,rocksdb}.sh | LC_ALL=C sort || return
        rustc -vV
        cc --version
        getconf GNU_LIBC_VERSION || true
        cat "${CARGO_HOME:-$HOME/.cargo}/config.toml" .cargo/config.toml 2>/dev/null || true
        env | grep -E '^(RUSTC=|RUSTFLAGS|CARGO_INCREMENTAL|CARGO_(BUILD|ENCODED|PROFILE|TARGET)_|ROCKSDB_|CC=|CXX|CFLAGS)' | LC_ALL=C sort || true
    } | sha256sum | cut -d ' ' -f 1
}

# Outputs appear by a rename, because make would take a truncated one for up to date.
restore() {
    local staging output
    mkdir -p dist && staging=$(mktemp -d dist/restoring.XXXXXX) || return
    tar --extract --touch --file "$entry" --directory "$staging" || { rm -rf "$staging" && return 1; }
    for output in "${outputs[@]}"; do
        rm -rf "$output" && mkdir -p "${output%/*}" && mv -T "$staging/$output" "$output" || return
    done
    rm -rf "$staging"
}

save() {
    mkdir -p "$folder" && partial=$(mktemp "$folder/partial.XXXXXX") || return
    trap 'rm -f "$partial"' EXIT
    tar --create --file "$partial" "${outputs[@]}" && rm -f "$folder"/*.tar && mv "$partial" "$entry"
}

before=$(key)
entry=$folder/$before.tar
if [ -f "$entry" ] && restore; then
    echo "$name: unchanged sources, restored from $folder"
    exit 0
fi

"$@"

# If an input changed during the build, the outputs match neither key.
[ "$(key)" = "$before" ] || exit 0
save || echo "$name: built, but not saved in $folder; other clones will build it again" >&2
