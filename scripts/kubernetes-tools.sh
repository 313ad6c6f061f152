#!/usr/bin/env bash
# Unpacks the programs of a Kubernetes cluster into the user's cache, for tests/kubernetes, and prints the directories
# to put on PATH. No service is installed or started.
set -euo pipefail

kubernetes_version=1.34.3
tools=$(realpath -m "${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}/kubernetes-$kubernetes_version")

die() {
    echo "kubernetes-tools: $*" >&2
    exit 1
}

# The stamp comes last, so that an interrupted run is repeated.
if [ ! -e "$tools/complete" ]; then
    command -v micromamba >/dev/null || die "install micromamba, which fetches Kubernetes from conda-forge"
    rm -rf "$tools"
    mkdir -p "$tools/packages"
    micromamba create --quiet --yes --prefix "$tools/conda" --override-channels --channel conda-forge \
        "kubernetes-server=$kubernetes_version" "kubernetes-client=$kubernetes_version" coredns >&2
    cd "$tools/packages"
    apt-get download -q containerd containernetworking-plugins etcd-server runc >&2 ||
        die "cannot download Debian's packages: run \`apt-get update\`"
    for package in *.deb; do dpkg -x "$package" "$tools/debian"; done
    rm -r "$tools/packages"
    touch "$tools/complete"
fi
echo "$tools/conda/bin:$tools/debian/usr/bin:$tools/debian/usr/sbin:$tools/debian/usr/lib/cni"
