#!/usr/bin/env bash
# Tests the Swift package in dist/swift/distkv; with `--install`, builds and runs the program of docs/swift.md as it is written
# there. Where no Swift can be had it says so, and that nothing was tested.
set -euo pipefail
cd "$(dirname "$0")/.."
room=dist/swift

code=0
scripts/swift.sh || code=$?
if [ "$code" -eq 77 ]; then
    echo 'test-swift: SKIPPED, nothing was tested: see above'
    exit 0
fi
[ "$code" -eq 0 ]

[ "${1:-}" = --install ] || exec scripts/swift.sh env "TEST_DISTKV_CLI=$PWD/dist/bin/distkv" \
    swift test --disable-swift-testing --package-path $room/distkv --scratch-path $room/build

# Each piece of code in the page that has the name of a file.
rm -rf $room/first/data $room/first/Sources
awk -v room=$room/first '
    /^```swift ./ { file = room "/" $2; system("mkdir -p $(dirname " file ")"); printf "" >file; next }
    /^```/ { file = "" }
    file { print >file }' docs/swift.md
scripts/swift.sh swift build --package-path $room/first --scratch-path $room/first/.build
said=$(cd $room/first && ../../../scripts/swift.sh .build/debug/first)
if [ "$said" != $'Ada\n6 3\n6 5' ]; then
    printf 'test-swift: the program of docs/swift.md says something else:\n%s\n' "$said" >&2
    exit 1
fi
echo 'test-swift: the program of docs/swift.md does what it says'
