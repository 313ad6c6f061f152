#!/usr/bin/env bash
# Builds the RocksDB archive that every profile, clone and wheel links, once for each version, into
# the user's cache, and prints its directory (holding lib/librocksdb.a and include/).
#
# Why not the crate's own build: it takes three times as long, and runs again for every profile and
# every target directory. The source is the one inside the crate, so the two cannot differ.
#
# DISTKV_ZIG names a directory with a `toolchain.cmake` to use instead of clang; see package.sh.
set -euo pipefail

manifest=${1:-$(dirname "$0")/../Cargo.toml}
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}

source_of_crate() {
    local metadata
    metadata=$(cargo metadata --format-version 1 --locked --manifest-path "$manifest") || return
    python3 -c '
import json, os, sys
for package in json.load(sys.stdin)["packages"]:
    if package["name"] == "librocksdb-sys":
        print(package["version"], os.path.dirname(package["manifest_path"]))
        break
else:
    sys.exit("librocksdb-sys is not in the lock file")
' <<<"$metadata"
}

read -r version source < <(source_of_crate)
# Position-independent: what is linked into a shared library (libdistkv.so, the Python module) must be.
# Each function has a section of its own, so that the linker leaves out what nobody calls: a sixth of the library.
# The name says both, because an archive without them may lie in an older cache.
compiled=$cache/rocksdb-$version-$(uname -m)-pic-sections
target=$compiled-no-destructors
flags='-ffunction-sections -fdata-sections'
tools=(-DCMAKE_C_COMPILER=clang -DCMAKE_CXX_COMPILER=clang++)
portable=1
if [ -n "${DISTKV_ZIG:-}" ]; then
    # Zig's clang is new enough to leave out the destructors itself, and objcopy reads only this machine's format.
    target=$cache/rocksdb-$version-${DISTKV_ZIG##*/}-no-destructors
    compiled=$target
    flags+=' -fc++-static-destructors=thread-local'
    flags+=' -fvisibility=hidden' # Zig's linker for macOS ignores the list of exports
    tools=("-DCMAKE_TOOLCHAIN_FILE=$DISTKV_ZIG/toolchain.cmake")
    [[ ${DISTKV_ZIG##*/} != *x86_64* ]] || portable=x86_64_v2
elif [ "$(uname -m)" = x86_64 ]; then
    portable=x86-64-v2 # SSE4.2: hardware CRC32C
fi
if [ -f "$target/lib/librocksdb.a" ]; then
    printf '%s\n' "$target"
    exit 0
fi

# One builder at a time; a second one waits here and then finds the archive.
mkdir -p "$cache"
exec 9>"$compiled.lock"
flock 9
if [ -f "$target/lib/librocksdb.a" ]; then
    printf '%s\n' "$target"
    exit 0
fi

if [ ! -f "$compiled/lib/librocksdb.a" ]; then
    build=$compiled.build
    printf 'building RocksDB (%s) once into %s: 2 to 8 minutes on 2 cores\n' "$version" "$compiled" >&2
    mkdir -p "$build/lz4"
    # Apart from the machine's other headers, which belong to its own glibc.
    cp "$(pkg-config --variable=includedir liblz4)"/lz4*.h "$build/lz4/"
    cmake -S "$source/rocksdb" -B "$build" -G Ninja \
        -DCMAKE_BUILD_TYPE=Release "${tools[@]}" \
        -Dlz4_INCLUDE_DIRS="$build/lz4" -Dlz4_LIBRARIES="$(pkg-config --variable=libdir liblz4)/liblz4.a" \
        -DWITH_GFLAGS=OFF -DWITH_LIBURING=OFF -DWITH_TESTS=OFF -DWITH_ALL_TESTS=OFF -DWITH_TOOLS=OFF \
        -DWITH_CORE_TOOLS=OFF -DWITH_BENCHMARK_TOOLS=OFF -DWITH_TRACE_TOOLS=OFF \
        -DROCKSDB_BUILD_SHARED=OFF -DWITH_LZ4=ON -DPORTABLE="$portable" -DFAIL_ON_WARNINGS=OFF \
        -DCMAKE_POSITION_INDEPENDENT_CODE=ON -DCMAKE_CXX_FLAGS="$flags -w" \
        -DCMAKE_UNITY_BUILD=ON -DCMAKE_UNITY_BUILD_BATCH_SIZE=40 >"$build.log" 2>&1 &&
        NINJA_STATUS='[%f of %t] ' ninja -C "$build" -j "$(nproc)" rocksdb 2>&1 | tee -a "$build.log" |
        sed -un 's/^\[\([0-9]* of [0-9]*\)\].*/RocksDB: \1/p' >&2 || {
        tail -n 40 "$build.log" >&2
        printf 'RocksDB did not build; the whole log is in %s\n' "$build.log" >&2
        exit 1
    }

    # The archive appears last and at once: its presence means that all of it is there.
    mkdir -p "$compiled/lib"
    cp -r "$source/rocksdb/include" "$compiled/"
    cp "$build/librocksdb.a" "$compiled/lib/librocksdb.a.new"
    mv "$compiled/lib/librocksdb.a.new" "$compiled/lib/librocksdb.a"
    rm -rf "$build" "$build.log"
fi

if [ "$compiled" = "$target" ]; then
    printf '%s\n' "$target"
    exit 0
fi

# RocksDB's static objects must outlive exit(): the host may close a node in a later exit handler, or still be opening one
# on another thread. So their destructors are registered with a function that ignores them.
mkdir -p "$target/lib"
rm -rf "$target/include"
cp -r "$compiled/include" "$target/"
objcopy --redefine-sym __cxa_atexit=rocksdb_ignore_destructor "$compiled/lib/librocksdb.a" "$target/lib/librocksdb.a.new"
clang -x c -c -O2 -fPIC -fvisibility=hidden -o "$target/ignore_destructor.o" - \
    <<<'int rocksdb_ignore_destructor(void (*destructor)(void *), void *object, void *library) { return 0; }'
ar rs "$target/lib/librocksdb.a.new" "$target/ignore_destructor.o"
mv "$target/lib/librocksdb.a.new" "$target/lib/librocksdb.a"
printf '%s\n' "$target"
