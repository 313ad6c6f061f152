#!/usr/bin/env bash
# Compiles the callers in C and Java into dist/everyday, against the libraries in dist/.
set -euo pipefail
here=tests/bench/callers
out=dist/everyday
mkdir -p "$out"

read -r -a flags < <(PKG_CONFIG_PATH=dist/lib/pkgconfig pkg-config --cflags --libs distkv hiredis sqlite3)
gcc -std=c11 -O2 -Wall -Wextra "$here/caller.c" -o "$out/caller" "${flags[@]}" -lm "-Wl,-rpath,\$ORIGIN/../lib"

for artifact in org.xerial:sqlite-jdbc:3.54.1.0 redis.clients:jedis:7.5.3 org.slf4j:slf4j-api:2.0.17 org.slf4j:slf4j-nop:2.0.17; do
    mvn --batch-mode --quiet -f bindings/uniffi/kotlin dependency:copy "-Dartifact=$artifact" "-DoutputDirectory=$PWD/$out"
done
javac -cp "dist/kotlin/lib/*:$out/*" -d "$out" "$here/Caller.java"
