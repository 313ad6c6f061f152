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
rm -rf $room/first/Sources
awk -v room=$room/first '
    /^```swift ./ { file = room "/" $2; system("mkdir -p $(dirname " file ")"); printf "" >file; next }
    /^```/ { file = "" }
    file { print >file }' docs/swift.md
check() { # DIRECTORY
    scripts/swift.sh swift build --package-path "$1" --scratch-path "$1/.build"
    scripts/swift.sh scripts/test-quick-start.sh "$(realpath "$1")/.build/debug/first"
}
check $room/first

# Again as a versioned dependency, in which SwiftPM allows no unsafe flags, and with a space in the path.
work=$(mktemp -d -p /tmp)
trap 'rm -rf "$work"' EXIT
cp -r $room/distkv "$work"
git -C "$work/distkv" init --quiet
git -C "$work/distkv" add --force .
git -C "$work/distkv" -c user.name=test -c user.email=test@localhost commit --quiet --message=Package
git -C "$work/distkv" tag 1.0.0
mkdir "$work/my shop"
cp -r $room/first/Sources "$work/my shop"
sed "s|path: \"../distkv\"|url: \"file://$work/distkv\", from: \"1.0.0\"|" $room/first/Package.swift >"$work/my shop/Package.swift"
check "$work/my shop"

cp tests/docs/callers/main.swift $room/first/Sources/first
scripts/swift.sh swift build --package-path $room/first --scratch-path $room/first/.build
scripts/swift.sh $room/first/.build/debug/first
echo 'test-swift: the programs of docs/swift.md do what they say'
