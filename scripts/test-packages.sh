#!/usr/bin/env bash
# Installs distkv outside the checkout by each route, and runs a put and a get. The git routes take the commit HEAD.
# Usage: test-packages.sh [wheel tarball jar sdist pip-git cargo-install cargo-dependency]
#
# To save time, the routes that compile do so without optimization, in one target directory and with the cached RocksDB.
# PLAIN=1 leaves RocksDB to the rocksdb crate, as on a machine without a checkout.
set -euo pipefail
cd "$(dirname "$0")/.."

root=$PWD
repository=file://$root
commit=$(git rev-parse HEAD)
if [ -z "${PLAIN:-}" ]; then
    # shellcheck source=scripts/env.sh
    . scripts/env.sh
    unset RUSTC_WORKSPACE_WRAPPER
fi
export CARGO_TARGET_DIR=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}/routes
export CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
export PIP_DISABLE_PIP_VERSION_CHECK=1
work=$(mktemp -d)
node=
trap '[ -z "$node" ] || kill "$node"; rm -rf "$work"' EXIT

try_python() { # REQUIREMENT
    "$root/.venv/bin/python" -m venv environment
    environment/bin/pip install --quiet --no-cache-dir "$1"
    environment/bin/python -c 'import distkv
with distkv.open("data") as db: db["city"] = "Vienna"
with distkv.open("data") as db: assert db["city"] == b"Vienna"'
    try_program environment/bin/distkv
}

try_program() { # PROGRAM
    local address
    address=127.0.0.1:$("$root/.venv/bin/python" -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
    "$1" serve --listen "$address" --data-dir node 2>node.log &
    node=$!
    for _ in $(seq 100); do
        "$1" --endpoints "$address" put city Vienna >/dev/null 2>&1 && break
        sleep 0.1
    done
    [ "$("$1" --endpoints "$address" get --raw city)" = Vienna ] || { cat node.log >&2 && exit 1; }
    kill "$node"
    wait "$node"
    node=
}

try_jar() { # JAR
    cp -r "$root"/examples/java/{pom.xml,src} .
    mvn --batch-mode --quiet install:install-file "-Dfile=$1" "-DpomFile=$root/bindings/uniffi/kotlin/pom.xml"
    mvn --batch-mode --quiet compile dependency:copy-dependencies
    cmp "$1" target/dependency/distkv-*.jar
    java -cp 'target/classes:target/dependency/*' com.example.Shop data | diff "$root/examples/java/expected-output.txt" -
}

try_dependency() {
    cargo init --quiet --vcs none --name quickstart
    cargo add --quiet distkv --git "$repository" --rev "$commit"
    cargo add --quiet tokio --features macros,rt-multi-thread,signal
    awk 'on && /^```$/ { exit } on; $0 == "```rust" { on = 1 }' "$root/docs/rust.md" >src/main.rs
    cargo build --quiet
    "$root/scripts/test-quick-start.sh" "$CARGO_TARGET_DIR/debug/quickstart"
}

[ $# -gt 0 ] || set -- wheel tarball jar sdist pip-git cargo-install cargo-dependency
for route in "$@"; do
    mkdir "$work/$route"
    cd "$work/$route"
    # Cargo would take the crates that another route has compiled for this one's.
    rm -rf "$CARGO_TARGET_DIR"/*/.fingerprint/{kvcore,distkv}-*
    case $route in
    wheel)
        try_python "$root"/dist/package/*.whl
        DISTKV_WHEELS=$root/dist/package "$root/.venv/bin/python" -m pytest --quiet "$root/tests/docs/test_walkthroughs.py"
        ;;
    sdist) try_python "$root"/dist/package/distkv_embedded-*.tar.gz ;;
    pip-git) try_python "git+$repository@$commit#subdirectory=python" ;;
    tarball)
        tar -xf "$root"/dist/package/distkv-*.tar.gz --strip-components=1
        try_program bin/distkv
        ;;
    jar) try_jar "$root"/dist/package/distkv-*.jar ;;
    cargo-install)
        cargo install --quiet --locked --git "$repository" --rev "$commit" --root . distkv-standalone
        try_program bin/distkv
        ;;
    cargo-dependency) try_dependency ;;
    *) echo "test-packages: unknown route: $route" >&2 && exit 2 ;;
    esac
    echo "ok      $route"
done
