#!/usr/bin/env bash
# Compiles the workers of examples/polyglot into dist/polyglot. For a language that this machine lacks it leaves a
# file there that says why, LANGUAGE.missing: the demo and the tests repeat it, and go on without.
set -euo pipefail
cd "$(dirname "$0")/.."
source=examples/polyglot
room=dist/polyglot
mkdir -p $room
rm -f $room/*.missing $room/.built

lib=$PWD/dist/lib
read -r -a flags < <(PKG_CONFIG_PATH=$lib/pkgconfig pkg-config --cflags --libs distkv)
g++ -std=c++17 -Wall -Wextra $source/worker.cpp "${flags[@]}" "-Wl,-rpath,$lib" -o $room/worker

if command -v javac >/dev/null && command -v mvn >/dev/null; then
    make --no-print-directory kotlin
    mvn --batch-mode --quiet install:install-file -Dfile=dist/kotlin/lib/distkv.jar \
        -DpomFile=bindings/uniffi/kotlin/pom.xml
    mvn --batch-mode --quiet -f $source/kotlin compile
else
    scripts/skip.sh kotlin 'needs a JDK and Maven'
    echo 'no Java compiler, or no Maven' >$room/Kotlin.missing
fi

code=0
reason=$(scripts/swift.sh) || code=$?
if [ "$code" -eq 77 ]; then
    echo "${reason##*skipped: swift: }" >$room/Swift.missing
elif [ "$code" -ne 0 ]; then
    echo "$reason" >&2
    exit "$code"
else
    make --no-print-directory swift
    scripts/swift.sh swift build --package-path $source/swift --scratch-path $room/swift
fi

compgen -G "$room/*.missing" >/dev/null || touch $room/.built
