#!/bin/sh
# Reports that a check cannot run for lack of a tool or a privilege: `scripts/skip.sh NAME REASON`.
# With CI=true it fails, unless NAME is one of the words in ALLOW_MISSING.
case "${CI:-}: ${ALLOW_MISSING:-} " in
true:*" $1 "*) ;;
true:*)
    printf 'FAILED: %s: %s; with CI=true, provide it or add %s to ALLOW_MISSING\n' "$1" "$2" "$1"
    exit 1
    ;;
esac
printf 'skipped: %s: %s\n' "$1" "$2"
