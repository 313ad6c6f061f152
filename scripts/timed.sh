#!/usr/bin/env bash
# Runs a step of `make check` or `make test`, prints its time, and appends that to dist/times: `timed.sh NAME COMMAND...`.
set -euo pipefail

name=$1
shift
status=0
TIMEFORMAT='%R %U %S'
exec 3>&1 4>&2
seconds=$({ time "$@" >&3 2>&4 3>&- 4>&-; } 2>&1) || status=$?
outcome=ok
[ "$status" -eq 0 ] || outcome=FAILED
mkdir -p dist
LC_ALL=C awk -v name="$name" -v outcome="$outcome" \
    '{ printf "step %-16s %5.0f s, %5.0f s of CPU: %s\n", name, $1, $2 + $3, outcome }' <<<"${seconds//,/.}" | tee -a dist/times
exit "$status"
