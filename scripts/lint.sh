#!/usr/bin/env bash
# Lints the files outside Rust that were added after the first release, committed or not. Older files are exempt,
# also when they have been moved. Compiles every .proto file, old or new, with protoc. Changes no source.
# A linter is skipped if it has passed on the same inputs.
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

run_clang_tidy_cpp() {
    printf '%s\0' "$@" | xargs --null --max-procs="$(nproc)" -I{} clang-tidy --quiet {} -- -x c++ -std=c++17 -Iinclude
}

# Ends a linter that lacks its tool with 77, or with 1 if that is forbidden.
skip() { # NAME REASON
    scripts/skip.sh "$@" && return 77
}

run_jar() { # GROUP ARTIFACT VERSION CLASSIFIER ARGUMENT...
    local jar=$cache/$2-$3-$4.jar
    command -v mvn >/dev/null || skip kotlin "$2 needs Java and Maven" || return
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
    scripts/swift.sh swift format --version >/dev/null 2>&1 || skip swift 'there is no toolchain with swift-format' || return
    scripts/swift.sh swift format lint --strict "$@"
}

run_npm() { # PACKAGE@VERSION PROGRAM ARGUMENT...
    command -v npm >/dev/null || skip npm "$2 needs Node.js and npm" || return
    npm exec --yes --prefer-offline --no-update-notifier "--package=$1" -- "${@:2}"
}

run_biome() { run_npm "@biomejs/biome@$biome_version" biome lint --error-on-warnings "$@"; }
run_tsc() { run_npm "typescript@$typescript_version" tsc --noEmit --allowJs --checkJs --target es2022 "$@"; }

# Hashes what a linter reads beside the files that it checks: its version and settings, and what those files may include.
hash_of_context() { # TOOL
    local patterns=(scripts/lint.sh)
    case $1 in
    protoc) protoc --version ;;
    ruff | mypy) patterns+=('*.py' '*.pyi' '*ruff.toml' '*pyproject.toml' '*requirements*.txt') ;;
    shellcheck) patterns+=('*.sh') && shellcheck --version ;;
    clang_tidy_*) patterns+=('*.h' '*.hpp' '*.clang-tidy' scripts/rocksdb.sh) && clang-tidy --version ;;
    ktlint) patterns+=('*.editorconfig') ;;
    swift_format) patterns+=('*.swift-format' scripts/swift.sh) ;;
    esac
    [ "$1" != clang_tidy_rocksdb ] || scripts/rocksdb.sh
    git ls-files -z --cached --others --exclude-standard "${patterns[@]}" | xargs --null sha256sum 2>/dev/null || true
}

failed=()
lint() { # TOOL FILE...
    local passed=dist/lint/$1 inputs started=$SECONDS status=0
    [ "$#" -gt 1 ] || return 0
    inputs=$({ hash_of_context "$1" && sha256sum "${@:2}"; } | sha256sum)
    if [ -e "$passed" ] && [ "$(<"$passed")" = "$inputs" ]; then
        printf 'lint: %s: %d files, unchanged\n' "$1" $(($# - 1))
        return
    fi
    "run_$1" "${@:2}" || status=$?
    printf 'lint: %s: %d files, %d s\n' "$1" $(($# - 1)) $((SECONDS - started))
    case $status in
    0) mkdir -p dist/lint && echo "$inputs" >"$passed" ;;
    77) ;;
    *) failed+=("$1") ;;
    esac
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
