#!/usr/bin/env bash
# Lints the files outside Rust that were added after the first release, committed or not. Older files are exempt,
# also when they have been moved. Compiles every .proto file, old or new, with protoc. Changes nothing.
set -euo pipefail
cd "$(dirname "$0")/.."

baseline=468ad0c
ktlint_version=1.8.0
java_format_version=1.28.0 # the last that runs on Java 17
biome_version=2.6.12
typescript_version=7.1.2
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}

if ! git cat-file -e "$baseline^{commit}" 2>/dev/null; then
    echo "lint: commit $baseline is needed to tell new files from old: use a full clone (git fetch --unshallow)" >&2
    exit 1
fi

python=() typed=() shell=() c=() cpp=() extension=() kotlin=() java=() swift=() javascript=()
while IFS= read -r -d '' file; do
    [ -f "$file" ] || continue
    case $file in
    *.py | *.pyi)
        python+=("$file")
        case /$file in
        */test_*.py | */conftest.py | /python/tests/* | /tests/compat/*) ;;
        *) typed+=("$file") ;;
        esac
        ;;
    *.sh) shell+=("$file") ;;
    *.c | *.h) c+=("$file") ;;
    *.cpp | *.hpp) cpp+=("$file") ;;
    *.cc) extension+=("$file") ;;
    *.kt | *.kts) kotlin+=("$file") ;;
    *.java) java+=("$file") ;;
    *.js) javascript+=("$file") ;;
    *.swift) swift+=("$file") ;;
    *) if head -n 1 "$file" | grep -qaE '^#!.*[/ ](ba)?sh$'; then shell+=("$file"); fi ;;
    esac
done < <(git diff -z --name-only --find-renames --diff-filter=A "$baseline" && git ls-files -z --others --exclude-standard)
mapfile -d '' protos < <(find proto -name '*.proto' -print0)

run_protoc() { protoc --proto_path=proto --fatal_warnings --descriptor_set_out=/dev/null "$@"; }
run_ruff() { .venv/bin/ruff check --quiet --no-cache "$@" && .venv/bin/ruff format --quiet --no-cache --diff "$@"; }
run_mypy() { .venv/bin/mypy --config-file python/pyproject.toml --follow-imports silent --cache-dir dist/mypy "$@"; }
run_shellcheck() { shellcheck --external-sources "$@"; }
run_clang_tidy_c() { clang-tidy --quiet "$@" -- -x c -std=c11 -Iinclude; }

# The analyzer takes the `unique_ptr` in each returned RocksDB status for a leak.
run_clang_tidy_rocksdb() {
    clang-tidy --quiet --checks=-clang-analyzer-cplusplus.NewDeleteLeaks "$@" -- \
        -std=c++20 -DNDEBUG -isystem "$(scripts/rocksdb.sh)/include"
}

# This takes minutes, so a pass is cached until the tool, its settings or any C or C++ file changes.
run_clang_tidy_cpp() {
    local inputs
    mkdir -p dist/lint
    printf '%s\0' "$@" >dist/lint/files
    clang-tidy --version >dist/lint/version || return
    inputs=$(git ls-files --cached --others --exclude-standard '*.[ch]' '*.[ch]pp' '*.clang-tidy' |
        grep -vxFf <(git ls-files --deleted) | tr '\n' ' ')
    scripts/cached.sh clang-tidy "$inputs scripts/lint.sh dist/lint/files dist/lint/version" dist/lint \
        xargs --null --arg-file=dist/lint/files --max-procs="$(nproc)" -I{} clang-tidy --quiet {} -- -x c++ -std=c++17 -Iinclude
}

run_jar() { # GROUP ARTIFACT VERSION CLASSIFIER ARGUMENT...
    local jar=$cache/$2-$3-$4.jar
    if ! command -v mvn >/dev/null; then
        scripts/skip.sh kotlin "$2 needs Java and Maven"
        return
    fi
    [ -f "$jar" ] || mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
        "-Dartifact=$1:$2:$3:jar:$4" "-DoutputDirectory=$cache" || return
    java -jar "$jar" "${@:5}"
}

run_ktlint() { run_jar com.pinterest.ktlint ktlint-cli "$ktlint_version" all --relative "$@"; }

# Lists the files that `--aosp --replace` would change. The Maven builds also compile with -Xlint:all -Werror.
run_google_java_format() {
    run_jar com.google.googlejavaformat google-java-format "$java_format_version" all-deps \
        --aosp --dry-run --set-exit-if-changed "$@"
}

run_swift_format() {
    if ! scripts/swift.sh swift format --version >/dev/null 2>&1; then
        scripts/skip.sh swift 'there is no toolchain with swift-format'
        return
    fi
    scripts/swift.sh swift format lint --strict "$@"
}

run_npm() { # PACKAGE@VERSION PROGRAM ARGUMENT...
    if ! command -v npm >/dev/null; then
        scripts/skip.sh npm "$2 needs Node.js and npm"
        return
    fi
    npm exec --yes --prefer-offline --no-update-notifier "--package=$1" -- "${@:2}"
}

run_biome() { run_npm "@biomejs/biome@$biome_version" biome lint --error-on-warnings "$@"; }
run_tsc() { run_npm "typescript@$typescript_version" tsc --noEmit --allowJs --checkJs --target es2022 "$@"; }

failed=()
lint() { # TOOL FILE...
    printf 'lint: %s: %d files\n' "$1" $(($# - 1))
    [ "$#" -eq 1 ] || "run_$1" "${@:2}" || failed+=("$1")
}
lint protoc "${protos[@]}"
lint ruff "${python[@]}"
lint mypy "${typed[@]}"
lint shellcheck "${shell[@]}"
lint clang_tidy_c "${c[@]}"
lint clang_tidy_cpp "${cpp[@]}"
lint clang_tidy_rocksdb "${extension[@]}"
lint ktlint "${kotlin[@]}"
lint google_java_format "${java[@]}"
lint swift_format "${swift[@]}"
lint biome "${javascript[@]}"
lint tsc "${javascript[@]}"

if [ "${#failed[@]}" -gt 0 ]; then
    echo "lint: failed: ${failed[*]}" >&2
    exit 1
fi
