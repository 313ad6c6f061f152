#!/usr/bin/env bash
# Runs a command beside a real S3 server, SeaweedFS, in a private network namespace: `scripts/with-s3.sh COMMAND...`.
# The command finds the server and its keys in the usual variables. The first run installs it into the user's cache,
# together with MinIO and Azurite, which the command may start from $MINIO_PROGRAMS and $AZURITE_PROGRAM.
set -euo pipefail

version=4.18
minio_version=2025.01.20.14.49.07
minio_client_version=2025.08.13.08.35.41
azurite_version=3.35.0
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}
prefix=$cache/seaweedfs-$version
minio=$cache/minio-$minio_version
azurite=$cache/azurite-$azurite_version
export MINIO_PROGRAMS=$minio/bin AZURITE_PROGRAM=$azurite/node_modules/.bin/azurite-blob

need() { # INSTALLER PROGRAM
    command -v "$1" >/dev/null && return
    echo "with-s3: install $1, or provide $2" >&2
    exit 1
}

from_conda_forge() { # PREFIX PROGRAM PACKAGE...
    [ ! -x "$1/bin/$2" ] || return 0
    need micromamba "$1/bin/$2"
    micromamba create --quiet --yes --prefix "$1" --override-channels --channel conda-forge "${@:3}" >&2
}

if [ -z "${IN_S3_NAMESPACE:-}" ]; then
    from_conda_forge "$prefix" weed "seaweedfs=$version"
    from_conda_forge "$minio" minio "minio-server=$minio_version" "minio-client=$minio_client_version"
    if [ ! -x "$AZURITE_PROGRAM" ]; then
        need npm "$AZURITE_PROGRAM"
        npm install --silent --ignore-scripts --no-audit --no-fund --prefix "$azurite" "azurite@$azurite_version" >&2
    fi
    # The server opens several fixed ports. The namespace also keeps every request away from the network.
    options=(--net)
    [ "$EUID" = 0 ] || options+=(--map-root-user)
    IN_S3_NAMESPACE=1 exec unshare "${options[@]}" "$0" "$@"
fi

ip link set lo up
unset "${!AWS_@}" "${!AZURE_@}"
export AWS_ACCESS_KEY_ID=test-key AWS_SECRET_ACCESS_KEY=test-secret AWS_ENDPOINT_URL=http://127.0.0.1:8333
data=$(mktemp -d)
# It also binds sockets with fixed names in /tmp, so it gets its own.
# shellcheck disable=SC2016
TMPDIR=/tmp unshare --mount sh -c 'exec 3<"$1" && mount --bind "$0" /tmp && shift && exec /proc/self/fd/3 "$@"' "$data" "$prefix/bin/weed" \
    server -dir=/tmp -ip=127.0.0.1 -s3 -s3.port.iceberg=0 -master.volumeSizeLimitMB=1024 -volume.max=50 >"$data/log" 2>&1 &
server=$!
trap 'kill -KILL "$server"; wait "$server" 2>/dev/null || true; rm -rf "$data"' EXIT

# The server listens before it can store an object. Its second write takes up to 20 s, even if the first was quick.
stores() {
    curl --silent --fail --max-time 60 --output /dev/null --aws-sigv4 aws:amz:us-east-1:s3 --request PUT --data probe \
        --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" --header x-amz-content-sha256:UNSIGNED-PAYLOAD \
        --header content-type:text/plain --noproxy '*' "$AWS_ENDPOINT_URL/bucket/probe"
}

# The shell waits for the server's master.
for ((attempt = 0; ; attempt++)); do
    buckets=$(printf 's3.bucket.create -name bucket\ns3.bucket.list\n' | timeout 20 "$prefix/bin/weed" shell -master=127.0.0.1:9333 2>&1) || true
    if grep -qE '^[> ]*bucket\s+size' <<<"$buckets" && stores && stores; then break; fi
    if [ "$attempt" -ge 30 ]; then
        tail -n 20 "$data/log" >&2
        echo "with-s3: the server did not start: $buckets" >&2
        exit 1
    fi
    sleep 1
done
"$@"
