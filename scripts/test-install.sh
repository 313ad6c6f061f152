#!/usr/bin/env bash
# Does what somebody does who has just read the manuals, where there is nothing yet: installs the wheel into a new
# environment and the library into a new prefix, and runs the programs of the manuals, and the examples. Commands and
# settings are those that stand there.
set -euo pipefail
cd "$(dirname "$0")/.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# All code of one kind in a manual.
code() { awk -v begin="\`\`\`$1" '/^```$/ { on = 0 } on; $0 == begin { on = 1 }' "docs/$2.md"; }

repo=$PWD
run() { # PROGRAM
    case ${1##*/} in
    first | alone) "$repo/scripts/test-quick-start.sh" "$PWD/$1" ;;
    *) "./$1" >/dev/null ;;
    esac
}

.venv/bin/python -m venv "$work/python"
PATH=$work/python/bin:$PATH PIP_NO_INDEX=1 PIP_DISABLE_PIP_VERSION_CHECK=1 bash -euc "$(code sh python)" >/dev/null
code python python >"$work/manual.py"
(cd "$work/python" && STORE_URL=./data bin/python "$work/manual.py") >/dev/null
echo 'ok      docs/python.md, in a new environment'

make --no-print-directory install PREFIX="$work/prefix" >/dev/null
export PKG_CONFIG_PATH=$work/prefix/lib/pkgconfig CMAKE_PREFIX_PATH=$work/prefix
for language in c cpp; do
    mkdir "$work/$language"
    cp "examples/$language"/* "$work/$language"
    awk -v folder="$work/$language" -f scripts/programs.awk "docs/$language.md"
    compile=$(grep -m 1 -e '-o first$' "docs/$language.md")
    settings=$(code cmake "$language")
    cd "$work/$language"
    printf '%s\n' 'cmake_minimum_required(VERSION 3.16)' 'project(manual C CXX)' >CMakeLists.txt
    for source in *."$language"; do
        name=${source%.*}
        bash -euc "${compile//first/$name}"
        LD_LIBRARY_PATH=$work/prefix/lib run "$name"
        printf '%s\n' "add_executable($name $source)" "${settings//first/$name}" >>CMakeLists.txt
    done
    settings=${settings//distkv::distkv/distkv::static}
    printf '%s\n' "add_executable(alone first.$language)" "${settings//first/alone}" >>CMakeLists.txt
    { cmake -B build && cmake --build build; } >/dev/null
    for source in *."$language" alone; do
        run "build/${source%.*}"
    done
    if readelf -d build/alone | grep -F libdistkv; then
        echo 'FAILED: what is linked with distkv::static needs the library all the same' >&2
        exit 1
    fi
    echo "ok      docs/$language.md, in a new prefix, by pkg-config and by CMake"
    cd "$OLDPWD"
done
