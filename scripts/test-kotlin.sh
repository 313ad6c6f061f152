#!/usr/bin/env bash
# Tests the Kotlin package in dist/kotlin; with `--install`, builds and runs the program of docs/kotlin.md as it is written there.
set -euo pipefail
cd "$(dirname "$0")/.."

[ "${1:-}" = --install ] || exec mvn --batch-mode -f bindings/uniffi/kotlin surefire:test

# Each piece of code in the page that has the name of a file.
room=dist/kotlin/first
rm -rf $room
awk -v room=$room '
    /^```(kotlin|xml) ./ { file = room "/" $2; system("mkdir -p $(dirname " file ")"); next }
    /^```/ { file = "" }
    file { print >file }' docs/kotlin.md
mvn --batch-mode --quiet install:install-file -Dfile=dist/kotlin/lib/distkv.jar -DpomFile=bindings/uniffi/kotlin/pom.xml
mvn --batch-mode --quiet -f $room compile
said=$(cd $room && java -cp 'target/classes:../lib/*' FirstKt)
if [ "$said" != $'Ada\nuser/1 Ada\nuser/2 Grace' ]; then
    printf 'test-kotlin: the program of docs/kotlin.md says something else:\n%s\n' "$said" >&2
    exit 1
fi
echo 'test-kotlin: the program of docs/kotlin.md does what it says'
