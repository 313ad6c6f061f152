#!/usr/bin/env bash
# Provides prometheus, promtool, grpcurl, Go and Node.js for tests/deploy, and prints the directory to append to PATH.
# Those that are not on PATH are unpacked into the user's cache. No service is installed or started.
set -euo pipefail

grpcurl_version=1.9.3
go_version=1.26
node_version=22
bin=$(realpath -m "${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}/deploy-tools")
PATH=$PATH:$bin

have() { command -v "$1" >/dev/null; }
die() {
    echo "deploy-tools: $*" >&2
    exit 1
}

# A program is renamed into place, so an interrupted run leaves no partial file there.
mkdir -p "$bin"
staging=$(mktemp -d "$bin/staging.XXXXXX")
trap 'rm -rf "$staging"' EXIT
cd "$staging"

# Debian 12 has both programs in the first package; later releases have a package for each.
for program in prometheus promtool; do
    have "$program" && continue
    if [ ! -e "debian/usr/bin/$program" ]; then
        apt-get download -q "$program" >&2 || die "cannot download $program: run \`apt-get update\`, or put it on PATH"
        dpkg -x "$program"_*.deb debian
    fi
    mv "debian/usr/bin/$program" "$bin/"
done

# These packages record their prefix, so they are installed in place and the programs are linked afterwards.
provide_toolchain() { # PACKAGE VERSION PROGRAM...
    local prefix=$bin/$1-$2 program missing=()
    for program in "${@:3}"; do have "$program" || missing+=("$program"); done
    [ "${#missing[@]}" -gt 0 ] || return 0
    have micromamba || die "put ${missing[*]} on PATH, or install micromamba"
    micromamba create --quiet --yes --always-copy --prefix "$prefix" --override-channels --channel conda-forge "$1=$2" >&2
    for program in "${missing[@]}"; do ln -sf "$prefix/bin/$program" "$bin/"; done
}
provide_toolchain go-nocgo "$go_version" go gofmt
provide_toolchain nodejs "$node_version" node npm

if ! have grpcurl; then
    if have micromamba; then
        micromamba create --quiet --yes --always-copy --prefix "$staging/grpcurl" \
            --override-channels --channel conda-forge "grpcurl=$grpcurl_version" >&2
    else
        GOBIN=$staging/grpcurl/bin go install "github.com/fullstorydev/grpcurl/cmd/grpcurl@v$grpcurl_version" >&2
    fi
    mv grpcurl/bin/grpcurl "$bin/"
fi

have openssl || die 'openssl is missing: install the package of that name'
have protoc || die 'protoc is missing: install the package protobuf-compiler'
echo "$bin"
