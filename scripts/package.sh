#!/usr/bin/env bash
# Builds the wheel, tarball, jar and sdist into dist/package, for Linux with glibc 2.28 or newer.
# With TARGET, a Rust triple, builds them into dist/package-TARGET. PARTS selects among them, and OPTIMIZE=0 saves time in tests.
# Run it through `make package`, which provides the tools and the files that do not depend on the target.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { echo "package: $*" >&2 && exit 1; }

version=${1:?usage: package.sh VERSION}
glibc=2.28
host=$(uname -m)-unknown-linux-gnu
triple=${TARGET:-$host}
arch=${triple%%-*}
out=$PWD/dist/package${TARGET:+-$TARGET}
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}
export PATH=$PWD/.venv/bin:$PATH CARGO_INCREMENTAL=0
read -ra parts <<<"${PARTS:-tarball wheel jar sdist}"
for part in "${parts[@]}"; do
    [[ $part =~ ^(tarball|wheel|jar|sdist)$ ]] || fail 'PARTS must be among tarball, wheel, jar and sdist'
done

system=Linux suffix=so
case $triple in
x86_64-unknown-linux-gnu | aarch64-unknown-linux-gnu)
    platform=linux zig=$arch-linux-gnu.$glibc wheel=(--compatibility "manylinux_${glibc/./_}")
    ;;
x86_64-unknown-linux-musl | aarch64-unknown-linux-musl)
    platform=linux-musl zig=$arch-linux-musl wheel=(--compatibility musllinux_1_2)
    export RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=-crt-static" # for shared libraries; spelt as by maturin, which would compile again
    ;;
x86_64-apple-darwin | aarch64-apple-darwin)
    export MACOSX_DEPLOYMENT_TARGET=13.0
    platform=macos zig=$arch-macos.$MACOSX_DEPLOYMENT_TARGET wheel=() system=Darwin suffix=dylib
    ;;
*) fail 'TARGET must be x86_64 or aarch64, followed by -unknown-linux-gnu, -unknown-linux-musl or -apple-darwin' ;;
esac
name=distkv-$version-$platform-$arch
[ -d "$(rustc --print target-libdir --target "$triple")" ] || rustup target add "$triple"

# The linker does not affect a profile, so the instrumented build uses the system's.
profile=dist/package.profdata
[ "$triple" = "$host" ] || [ "${PGO:=off}" = off ] || fail "PGO must be off for any target but $host"
case ${PGO:-train} in
train) CARGO_BUILD_TARGET=$triple scripts/train.sh $profile ;&
reuse)
    [ -f $profile ] || fail "there is no $profile to reuse; run without PGO=reuse"
    export RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-use=$PWD/$profile"
    ;;
off) ;;
*) fail 'PGO must be train, reuse or off' ;;
esac

# Cargo rebuilds when the linker's path changes, so the wrappers have a fixed place.
level=${OPTIMIZE:-3}
toolchain=$cache/zig-$(python -m ziglang version)-$zig-O$level
mkdir -p "$toolchain"
frameworks=
if [ $system = Darwin ]; then
    # Zig has no frameworks. The archive's client depends on a crate that links this one to find the local time zone.
    frameworks=" -F$toolchain"
    mkdir -p "$toolchain/CoreFoundation.framework"
    cat >"$toolchain/CoreFoundation.framework/CoreFoundation.tbd" <<END
--- !tapi-tbd
tbd-version: 4
targets: [x86_64-macos, arm64-macos]
install-name: /System/Library/Frameworks/CoreFoundation.framework/Versions/A/CoreFoundation
exports:
  - targets: [x86_64-macos, arm64-macos]
    symbols: [_CFRelease, _CFStringGetBytes, _CFStringGetCStringPtr, _CFStringGetLength, _CFTimeZoneCopySystem,
              _CFTimeZoneGetName, _CFTimeZoneResetSystem]
...
END
fi
for tool in cc c++ ar ranlib; do
    flags=
    [[ $tool != c* ]] || flags="-target $zig -g0 -fno-sanitize=undefined$frameworks"
    # Zig lacks --exclude-libs, so the symbols of dependencies are taken off the list of exports.
    cat >"$toolchain/$tool" <<END
#!/usr/bin/env bash
kept=()
for argument; do
    case \$argument in
    -Wl,--version-script=*) exports=\${argument#*=} ;;
    -Wl,--exclude-libs=ALL) sed -i -E '/^ +\w+;\$/{/distkv|PyInit/I!d}' "\$exports" && continue ;;
    esac
    kept+=("\$argument")
done
exec cargo-zigbuild zig $tool -- $flags "\${kept[@]}"
END
    chmod +x "$toolchain/$tool"
done
cat >"$toolchain/toolchain.cmake" <<END
set(CMAKE_SYSTEM_NAME $system)
set(CMAKE_SYSTEM_PROCESSOR $arch)
set(CMAKE_C_COMPILER "$toolchain/cc")
set(CMAKE_CXX_COMPILER "$toolchain/c++")
set(CMAKE_AR "$toolchain/ar" CACHE FILEPATH "")
set(CMAKE_RANLIB "$toolchain/ranlib" CACHE FILEPATH "")
set(CMAKE_INSTALL_NAME_TOOL false CACHE FILEPATH "")
set(CMAKE_CXX_FLAGS_RELEASE "-O$level -DNDEBUG" CACHE STRING "")
END
# Durability must not depend on a probe, which also fails if its program does not link.
[ $system != Darwin ] || echo 'set(HAVE_FULLFSYNC 1 CACHE BOOL "")' >>"$toolchain/toolchain.cmake"
rocksdb=$(DISTKV_ZIG=$toolchain scripts/rocksdb.sh)
export ROCKSDB_LIB_DIR=$rocksdb/lib ROCKSDB_INCLUDE_DIR=$rocksdb/include ROCKSDB_STATIC=1
export BINDGEN_EXTRA_CLANG_ARGS=-ffreestanding # RocksDB's C header needs only the compiler's own headers
export CARGO_TARGET_DIR=$cache/package CARGO_PROFILE_RELEASE_OPT_LEVEL=$level CARGO_PROFILE_RELEASE_STRIP=symbols
variable=${triple//-/_}
export "CC_$variable=$toolchain/cc" "CXX_$variable=$toolchain/c++" "AR_$variable=$toolchain/ar"
export "CARGO_TARGET_${variable^^}_LINKER=$toolchain/cc"
# shellcheck source=scripts/env.sh
. scripts/env.sh

rm -rf "$out"
mkdir -p "$out"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
built=$CARGO_TARGET_DIR/$triple/release

# Installs a binary. On Linux, it may need only the C library, in a version that is old enough.
install_portable() { # FILE DESTINATION
    local newest
    if [ $system = Linux ]; then
        newest=$({ echo "GLIBC_$glibc" && readelf --version-info "$1"; } | grep -oP 'GLIBC_\K[0-9.]+' | sort -V | tail -n 1)
        [ "$newest" = "$glibc" ] || fail "$1 needs glibc $newest"
        if readelf -d "$1" | grep NEEDED | grep -vE '\[(lib(c|m|dl|rt|pthread|util)\.so|ld-linux)'; then
            fail "$1 needs more than the C library"
        fi
    fi
    install -D -m 755 "$1" "$2"
}

build_tarball() {
    local lib=$work/$name/lib
    cargo build --release --locked --target "$triple" -p distkv-standalone -p distkv-c
    make --no-print-directory install PREFIX="$work/$name" >/dev/null
    install_portable "$built/distkv" "$work/$name/bin/distkv"
    if [ $system = Darwin ]; then
        rm "$lib"/libdistkv.so*
        install_portable "$built/libdistkv.dylib" "$lib/libdistkv.dylib"
        sed -i 's|libdistkv\.so[^"]*|libdistkv.dylib|; s|SONAME "|&@rpath/|' "$lib/cmake/distkv/distkv-config.cmake"
    else
        install_portable "$built/libdistkv.so" "$lib/libdistkv.so.$version"
    fi
    # It needs the C++ library of the compiler that built it, so it comes only with a build from source.
    rm "$lib/libdistkv.a"
    cp LICENSE README.md "$work/$name"
    tar -C "$work" --sort=name --owner=0 --group=0 -czf "$out/$name.tar.gz" "$name"
}

build_jar() {
    cargo build --release --locked --target "$triple" -p distkv-uniffi
    mkdir "$work/uniffi"
    cp -r dist/uniffi/io "$work/uniffi"
    install_portable "$built/libdistkv_uniffi.$suffix" "$work/uniffi/lib/libdistkv_uniffi.$suffix"
    mvn --batch-mode --quiet -f bindings/uniffi/kotlin package -Dmaven.test.skip=true "-Ddist=$work" \
        "-Dnative.platform=${system,,}-${arch/_/-}"
    cp "$work/kotlin/target/distkv.jar" "$out/$name.jar"
}

build_wheel() {
    maturin build --release --locked --manifest-path python/Cargo.toml --target "$triple" "${wheel[@]}" --out "$out"
    [ "$triple" != "$host" ] || auditwheel show "$out"/*.whl
}

build_sdist() { maturin sdist --manifest-path python/Cargo.toml --out "$out"; }

for part in "${parts[@]}"; do
    "build_$part"
done
ls -l "$out"
