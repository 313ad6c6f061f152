#!/usr/bin/env bash
# Tests the Kotlin and Java APIs in dist/kotlin. With `--install`, builds and runs the programs of docs/kotlin.md and docs/java.md
# as they are written there, and examples/java.
set -euo pipefail
cd "$(dirname "$0")/.."

[ "${1:-}" = --install ] || exec mvn --batch-mode -f bindings/uniffi/kotlin animal-sniffer:check surefire:test

# Each piece of code in the page that has the name of a file.
room=dist/kotlin/first
rm -rf $room
awk -v room=$room '
    /^```(kotlin|xml) ./ { file = room "/" $2; system("mkdir -p $(dirname " file ")"); next }
    /^```/ { file = "" }
    file { print >file }' docs/kotlin.md
cp tests/docs/callers/Examples.kt $room/src
mvn --batch-mode --quiet install:install-file -Dfile=dist/kotlin/lib/distkv.jar -DpomFile=bindings/uniffi/kotlin/pom.xml
mvn --batch-mode --quiet -f $room compile
scripts/test-quick-start.sh java -cp "$PWD/$room/target/classes:$PWD/dist/kotlin/lib/*" FirstKt
java -cp "$room/target/classes:dist/kotlin/lib/*" ExamplesKt
echo 'test-kotlin: the programs of docs/kotlin.md do what they say'

room=dist/kotlin/java
rm -rf $room
mkdir $room
cp -r examples/java/{pom.xml,src,expected-output.txt} $room
awk -v room=$room '/^```/ { file = $1 == "```java" ? room "/" $2 : ""; next } file { print >file }' docs/java.md
scripts/test-quick-start.sh java -cp "$PWD/dist/kotlin/lib/*" "$PWD/$room/First.java"
cd $room
timeout 120 java -cp '../lib/*' Calls.java | grep '^taken at revision'
timeout 120 java -cp '../lib/*' Workers.java
mvn --batch-mode --quiet compile dependency:copy-dependencies
java -cp 'target/classes:target/dependency/*' com.example.Shop shop | diff expected-output.txt -
echo 'test-kotlin: docs/java.md and examples/java print the expected output'
