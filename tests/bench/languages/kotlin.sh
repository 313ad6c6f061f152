#!/usr/bin/env bash
# What a call costs from Kotlin, or with the argument `java` from Java, as python.py tells it.
# The program is among the package's tests.
set -euo pipefail
make --no-print-directory SKIP_SETUP=1 kotlin >&2
exec java -cp 'dist/kotlin/target/test-classes:dist/kotlin/target/classes:dist/kotlin/test-lib/*' io.distkv.CostKt "$@"
