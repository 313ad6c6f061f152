#!/usr/bin/env bash
# Provides prometheus, promtool and grpcurl for tests/deploy, and prints the directory to append to PATH.
# Those that are not on PATH are unpacked into the user's cache. No service is installed or started.
set -euo pipefail

grpcurl_version=1.9.3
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

if ! have grpcurl; then
    if have micromamba; then
        micromamba create --quiet --yes --always-copy --prefix "$staging/grpcurl" \
            --override-channels --channel conda-forge "grpcurl=$grpcurl_version" >&2
    elif have go; then
        GOBIN=$staging/grpcurl/bin go install "github.com/fullstorydev/grpcurl/cmd/grpcurl@v$grpcurl_version" >&2
    else
        die 'grpcurl is missing: put it on PATH, or install micromamba or Go'
    fi
    mv grpcurl/bin/grpcurl "$bin/"
fi

have openssl || die 'openssl is missing: install the package of that name'
echo "$bin"
