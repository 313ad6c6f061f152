#!/usr/bin/env bash
# Checks what was built into dist/ as somebody who writes C or C++ finds it: the library, the headers and
# pkg-config. Then compiles every example and test with gcc, and runs it. With `--full` each is also checked by clang, and
# runs under valgrind and with the address sanitizer, where a leak or a bad access is a failure. Two programs that are wrong
# on purpose show that these two see it. The headers are then also compiled in more standards.
set -euo pipefail
cd "$(dirname "$0")/.."
repo=$PWD
dist=$repo/dist
full=false
[ "${1:-}" != --full ] || full=true

work=$(mktemp -d)
trap 'jobs -p | xargs -r -I{} kill -- -{} || true; wait; rm -rf "$work"' EXIT
# In one piece, whatever else is being run.
say() { flock "$work/lock" tee -a "$work/outcomes"; }

# Runs a command whose output matters only when it fails, in an empty directory. What it runs is
# chained by `&&`: bash does not end a function at its first failure where the outcome is asked for.
attempt() {
    local title=$1 code=0 room
    shift
    room=$(mktemp -d "$work/room.XXXXXX") || return 1
    (cd "$room" && "$@") >"$room.log" 2>&1 </dev/null || code=$?
    rm -rf "$room"
    if [ "$code" -eq 0 ]; then
        printf 'ok      %s\n' "$title" | say
    else
        printf 'FAILED  %s (exit code %s)\n%s\n' "$title" "$code" "$(sed 's/^/        /' "$room.log")" | say
        return 1
    fi
}

# The name that programs record at link time, that dlclose leaves the library's threads their code, and
# the symbols that programs may find: all three are promises.
dynamic() {
    local found
    found=$(readelf --dynamic --wide "$dist/lib/libdistkv.so")
    printf '%s\n' "$found"
    grep -qF 'soname: [libdistkv.so.0]' <<<"$found" && grep -qw 'NODELETE' <<<"$found"
}
symbols() { # OPTION LIBRARY
    diff "$repo/bindings/c/symbols.txt" \
        <(nm "$1" --defined-only "$dist/lib/$2" | awk 'NF == 3 { print $3 }' | LC_ALL=C sort)
}

# Through pkg-config, as a user would, so that the .pc file is tested too.
export PKG_CONFIG_PATH=$dist/lib/pkgconfig
warnings=(-Wall -Wextra -Wpedantic -Werror)
compile() { # SOURCE PROGRAM [OPTION...]
    local flags clang=(clang -std=c11) gcc=(gcc -std=c11)
    if [[ $1 == *.cpp ]]; then
        # All of distkv.hpp is compiled with the warnings of whoever includes it, and many have this one.
        clang=(clang++ -std=c++20) gcc=(g++ -std=c++17 -Wshadow)
    fi
    if [[ $1 == *no_exceptions* ]]; then
        clang+=(-fno-exceptions) gcc+=(-fno-exceptions)
    fi
    read -r -a flags < <(pkg-config --cflags --libs distkv)
    if $full; then
        "${clang[@]}" "${warnings[@]}" -fsyntax-only "$1" "${flags[@]:0:1}" || return
    fi
    "${gcc[@]}" -g1 "${warnings[@]}" "$1" -o "$2" "${@:3}" \
        -Wl,--as-needed "${flags[@]}" -lpthread -ldl "-Wl,-rpath,$dist/lib"
}

# The programs load the shared library, so they are compiled again only if their source, a header or the compiler has changed.
headers=$({ gcc --version && find "$dist/include" bindings/c/tests -name '*.h*' -exec cat {} + && cat scripts/test-c.sh "$PKG_CONFIG_PATH/distkv.pc"; } | sha256sum)
compiled=$dist/c-tests/${headers%% *}
[ -d "$compiled" ] || rm -rf "$dist/c-tests"
mkdir -p "$compiled"
compile_once() { # SOURCE PROGRAM
    local hash
    hash=$(sha256sum <"$1")
    local kept=$compiled/${hash%% *}
    if $full || [ ! -e "$kept" ]; then
        compile "$1" "$kept.$BASHPID" && mv "$kept.$BASHPID" "$kept" || return
    fi
    cp "$kept" "$2" && chmod +x "$2"
}
compile_static() {
    local cflags libs
    read -r -a cflags < <(pkg-config --cflags distkv)
    read -r -a libs < <(pkg-config --static --libs distkv)
    gcc -std=c11 "${warnings[@]}" "$1" -o "$2" "${cflags[@]}" "${libs[@]/#-ldistkv/-l:libdistkv.a}" &&
        ! readelf -d "$2" | grep -F 'libdistkv.so'
}
header_alone() {
    local include=$dist/include/distkv.h compiler standard
    for standard in c99 c11; do
        for compiler in gcc clang; do
            "$compiler" "-std=$standard" "${warnings[@]}" -fsyntax-only -x c "$include" || return
        done
    done
    for standard in c++11 c++17; do
        for compiler in g++ clang++; do
            "$compiler" "-std=$standard" "${warnings[@]}" -fsyntax-only -x c++ "$include" || return
        done
    done
}
discarded_answers() {
    local compiler
    for compiler in g++ clang++; do
        "$compiler" -std=c++17 -fsyntax-only "-I$dist/include" -x c++ - 2>&1 \
            <<<'#include <distkv.hpp>
void f(distkv::client &client) { client.put_many({{"a", "b"}}).value(); }' | grep nodiscard || return
    done
}

# `compile` covers g++ with C++17 and clang++ with C++20.
other_standards() {
    local compiler
    for compiler in g++:c++20 g++:c++2b clang++:c++17 clang++:c++2b; do
        "${compiler%:*}" "-std=${compiler#*:}" "${warnings[@]}" -fsyntax-only "-I$dist/include" \
            "$repo/bindings/c/tests/cpp/conversions.cpp" || return
    done
}

# With a cache of stacks, valgrind attributes the memory of a running thread to one that has ended.
memcheck=(env GLIBC_TUNABLES=glibc.pthread.stack_cache_size=0 valgrind --quiet --suppressions="$repo/bindings/c/distkv.supp"
    --leak-check=full '--show-leak-kinds=definite,indirect,possible' '--errors-for-leak-kinds=definite,indirect,possible'
    --num-callers=30 --error-exitcode=9)
# Whether a check ends a faulty program with its own exit code, and says what it found.
caught() { # CODE WORDS COMMAND...
    local code=0
    "${@:3}" >report 2>&1 || code=$?
    cat report
    [ "$code" -eq "$1" ] && grep -qE "$2" report
}

attempt 'soname, never unmapped' dynamic || true
attempt 'exported symbols' symbols --dynamic libdistkv.so || true
attempt 'global symbols of the static library' symbols --extern-only libdistkv.a || true
if $full; then
    attempt 'header alone, in C99, C11, C++11 and C++17, with gcc and clang' header_alone || true
    attempt 'discarding the results of keys is a warning' discarded_answers || true
    attempt 'conversions compile in C++17, C++20 and C++23' other_standards || true
fi

# Of its own, the sanitizer ends a program with 1, which a test might do as well.
export ASAN_OPTIONS=exitcode=23
sanitize=(-fsanitize=address,undefined -fno-sanitize-recover=undefined)

for fault in leak:'definitely lost':LeakSanitizer use_after_free:'Invalid read':heap-use-after-free; do
    $full || break
    IFS=: read -r name valgrind_says sanitizer_says <<<"$fault"
    source=bindings/c/tests/faulty/$name.c
    attempt "$source compiles" compile "$repo/$source" "$work/faulty" &&
        attempt "$source is caught by valgrind" caught 9 "$valgrind_says" timeout --foreground 300 "${memcheck[@]}" "$work/faulty" || true
    attempt "$source compiles, sanitized" compile "$repo/$source" "$work/faulty" "${sanitize[@]}" &&
        attempt "$source is caught by the sanitizer" caught 23 "$sanitizer_says" "$work/faulty" || true
done

certificates() {
    local certs=("$dist/bin/distkv" certs)
    "${certs[@]}" ca ca &&
        "${certs[@]}" node 127.0.0.1 --ca ca --out "$TEST_CERTS/node" &&
        "${certs[@]}" client root --ca ca --out "$TEST_CERTS/root" &&
        "${certs[@]}" client alice --ca ca --out "$TEST_CERTS/alice"
}
export TEST_CERTS=$work/certs
mkdir "$TEST_CERTS"
attempt 'certificates for the TLS tests' certificates || true

# With the programs of the manuals.
mkdir "$work/docs"
awk -v folder="$work/docs" -f scripts/programs.awk docs/c.md docs/cpp.md

shopt -s nullglob
sources=({examples/c,bindings/c/tests,"$work"/docs}/*.c {examples/cpp,bindings/c/tests/cpp,"$work"/docs}/*.cpp)
[ "${#sources[@]}" -gt 15 ] || {
    printf 'test-c: only %s sources found\n' "${#sources[@]}" >&2
    exit 1
}
examine() { # SOURCE
    local source=$1 path program run=(timeout --foreground 300)
    [[ $source != "$work"/docs/first.* ]] || run=("$repo/scripts/test-quick-start.sh")
    path=$(realpath "$source")
    source=${source/#"$work/docs/"/docs: }
    program=$(mktemp "$work/program.XXXXXX")
    attempt "$source compiles" compile_once "$path" "$program" || return 0
    attempt "$source" "${run[@]}" "$program" || true
    $full || return 0
    attempt "$source, valgrind" "${run[@]}" "${memcheck[@]}" "$program" || true
    attempt "$source compiles, sanitized" compile "$path" "$program" "${sanitize[@]}" || return 0
    # The sanitizer stands between a program and dlopen, which then does not know the program's rpath.
    attempt "$source, sanitized" env LD_LIBRARY_PATH="$dist/lib" "${run[@]}" "$program" || true
}
# As many at once as there are processors: valgrind has all threads of a program take turns on one. Each has a
# process group, so that it hears of Ctrl-C, as programs that are tested expect, and can be stopped as a whole.
set -m
for source in "${sources[@]}"; do
    while [ "$(jobs -pr | wc -l)" -ge "$(nproc)" ]; do
        wait -n
    done
    { examine "$source" && echo >>"$work/examined"; } &
done
wait
set +m
examined=$(wc -l <"$work/examined")

if attempt 'the static library links' compile_static "$repo/examples/c/quickstart.c" "$work/static"; then
    attempt 'examples/c/quickstart.c, static' timeout --foreground 300 "$work/static" || true
fi

passed=$(grep -c '^ok ' "$work/outcomes" || true)
failed=$(grep -c '^FAILED ' "$work/outcomes" || true)
printf '%d passed, %d failed\n' "$passed" "$failed"
[ "$failed" -eq 0 ] && [ "$examined" -eq "${#sources[@]}" ]
