#!/usr/bin/env bash
# Copies the version from Cargo.toml to the files that must spell it out. With `--check`, fails if one differs instead.
set -euo pipefail
cd "$(dirname "$0")/.."

mode=${1:-}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)

fail() {
    printf 'version: %s\n' "$*" >&2
    exit 1
}

update() { # FILE PATTERN, which matches the text before the version
    local pattern="($2)[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]*[0-9A-Za-z])?"
    local edit="s|$pattern|\1$version|g"
    grep -zqE "$pattern" "$1" || fail "$1 no longer names the version: update $0"
    if [ "$(sed -zE "$edit" "$1")" != "$(cat "$1")" ]; then
        [ "$mode" != --check ] || fail "$1 does not say $version, as Cargo.toml does: run 'make fix'"
        sed -i -zE "$edit" "$1"
    fi
}

for file in bindings/uniffi/kotlin/pom.xml examples/{java,polyglot/kotlin}/pom.xml docs/kotlin.md; do
    update "$file" '<artifactId>distkv</artifactId>\s*<version>'
done
update Cargo.toml 'path = "kvcore[a-z/]*", version = "='
update README.md '- Version '
