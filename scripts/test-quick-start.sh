#!/usr/bin/env bash
# Tests the program that begins a language's guide: without STORE_URL, on a directory, and as an instance of a service.
# Usage: test-quick-start.sh COMMAND...   It runs in a temporary directory, so give absolute paths.
set -euo pipefail
distkv=$(cd "$(dirname "$0")/.." && pwd)/dist/bin/distkv
command=("$@")

work=$(mktemp -d)
clean_up() {
    local job
    for job in $(jobs -p); do
        kill -KILL "$job" || true
    done
    wait
    rm -rf "$work"
}
trap 'clean_up 2>/dev/null' EXIT
cd "$work"

fail() {
    printf 'test-quick-start: %s: %s\n' "${command[*]}" "$1" >&2
    tail -n 30 ./*.out ./*.err >&2
    exit 1
}
wait_until() { # COMMAND...
    local deadline=$((SECONDS + 120))
    until "$@"; do
        [ "$SECONDS" -lt "$deadline" ] || fail "timed out waiting for: $*"
        sleep 0.05
    done
}
has_exited() { ! kill -0 "$1" 2>/dev/null; }
has_printed() { [ -s "$2.out" ] || has_exited "$1"; } # PID NAME

run_until_sigterm() { # NAME LOCATION
    local program status=0
    STORE_URL=$2 "${command[@]}" >"$1.out" 2>"$1.err" &
    program=$!
    wait_until has_printed "$program" "$1"
    kill -TERM "$program" || fail "$1: it did not wait for SIGTERM"
    wait_until has_exited "$program"
    wait "$program" || status=$?
    # The JVM reports the signal after its shutdown hooks have run.
    [[ $status == 0 || ($status == 143 && ${command[0]} == java) ]] || fail "$1: it exited with status $status"
    [ "$(cat "$1.out")" = on ] || fail "$1: it did not print the value"
}

if { env -u STORE_URL timeout 120 "${command[@]}"; } >unset.out 2>unset.err || ! grep -q 'STORE_URL is not set' unset.err; then
    fail 'it did not report that STORE_URL is missing'
fi

run_until_sigterm laptop ./data

if [ ! -x "$distkv" ]; then
    "${distkv%/dist/*}/scripts/skip.sh" distkv 'the service needs dist/bin/distkv'
    exit 0
fi
(umask 077 && "$distkv" secret new >shop.secret)
"$distkv" serve --data-dir peer --listen 127.0.0.1:0 --partitions 1 --cluster-name shop --secret-file shop.secret >peer.out 2>peer.err &
wait_until has_printed $! peer
peer=$(sed -n 's/^ready .*listen=\([^ ]*\).*/\1/p' peer.out)
[ -n "$peer" ] || fail 'the peer did not start'
run_until_sigterm service \
    "distkv://$work/shop?cluster_name=shop&peers=$peer&ephemeral=true&secret_file=$work/shop.secret&listen=127.0.0.1:0&http_listen=127.0.0.1:0"

# An instance that has not drained remains a member.
ask() { "$distkv" "$@" --endpoints "$peer" --secret-file shop.secret; }
ask members >members.out
[ "$(grep -c '127\.0\.0\.1:' members.out)" = 1 ] || fail 'the instance did not leave the cluster'
[ "$(ask get flags/checkout)" = on ] || fail 'the peer does not have the value'
