#!/usr/bin/env bash
# Runs a command where there is a Swift toolchain: `scripts/swift.sh swift build`. That is this machine, if it
# has Swift 6; otherwise a Debian 13 of its own in the user's cache, made once (about 3 minutes, 2.7 GB), in
# which this clone and /tmp stand at their own paths. With no command it only sees to it that there is one.
#
# Where none can be had its last line says why, and it ends with 77, which means skipped, or with 1 if skip.sh forbids that.
set -euo pipefail

suite=trixie
packages=(swiftlang git libc6-dev libstdc++-14-dev) # the last two are what nothing links without
cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}
root=$cache/swift-$suite
repo=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

say() { printf 'swift: %s\n' "$*" >&2; }
lacking() {
    "$repo/scripts/skip.sh" swift "$*" || exit
    exit 77
}

has_swift() {
    command -v swift >/dev/null 2>&1 && [[ $(swift --version 2>&1) =~ Swift\ version\ ([0-9]+) ]] &&
        [ "${BASH_REMATCH[1]}" -ge 6 ]
}

# Becomes a command in the root $1: whoever started this script has the command's own process, to be killed, say. What is
# mounted for it is seen by nobody else, and is gone with its last process. /proc must be there: the compiler finds its
# own libraries by it.
become() {
    ROOT=$1 REPO=$repo HERE=$PWD exec unshare --mount --propagation private bash -euc '
        mount -t proc proc "$ROOT/proc"
        mount --rbind /dev "$ROOT/dev"
        mount --bind /tmp "$ROOT/tmp"
        mkdir -p "$ROOT$REPO"
        mount --bind "$REPO" "$ROOT$REPO"
        case $HERE/ in "$REPO"/* | /tmp/*) ;; *) HERE=/ ;; esac
        exec chroot "$ROOT" /usr/bin/env -i --chdir="$HERE" \
            HOME=/root PATH=/usr/bin:/usr/sbin:/bin LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive "$@"
        ' inside "${@:2}"
}
inside() { (become "$@"); }

# Prints what apt on this machine is told of how to reach its archive; the new root needs the same for a while.
reach() { apt-config dump | grep -E '^Acquire::(http|https|ftp|Check|Retries)' || true; }

make_root() {
    local new=$root.new mirror
    # A root that was left half made has no mounts any more: they ended with what made them.
    rm -rf --one-file-system "$new"
    apt-get update -q >&2 || lacking 'apt on this machine reaches no archive'
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Component: main' |
        head -n 1)
    [ -n "$mirror" ] || lacking 'apt on this machine knows no archive of Debian'
    if ! command -v debootstrap >/dev/null; then
        apt-get install -y -q --no-install-recommends debootstrap >&2 || lacking 'debootstrap cannot be installed'
    fi
    say "making a Debian $suite with Swift in $root, once: about 3 minutes"
    mkdir -p "$new"
    debootstrap --variant=minbase "$suite" "$new" "$mirror" >"$root.log" 2>&1 &&
        reach >"$new/etc/apt/apt.conf.d/90reach" &&
        cp -L /etc/resolv.conf /etc/hosts "$new/etc/" &&
        inside "$new" apt-get update -q >>"$root.log" 2>&1 &&
        inside "$new" apt-get install -y -q --no-install-recommends "${packages[@]}" >>"$root.log" 2>&1 &&
        inside "$new" apt-get clean &&
        inside "$new" swift --version >>"$root.log" 2>&1 || {
        tail -n 20 "$root.log" >&2
        lacking "its Debian could not be made; the whole log is in $root.log"
    }
    rm "$new/etc/apt/apt.conf.d/90reach"
    # It appears at once: its presence means that all of it is there.
    mv "$new" "$root"
    rm "$root.log"
}

# SwiftPM's cached build plan misses source files that were added to a path dependency.
[ "${1:-} ${2:-}" != 'swift build' ] || set -- "$@" --disable-build-manifest-caching

if has_swift; then
    [ "$#" -eq 0 ] || exec "$@"
    exit 0
fi
[ "$(uname -s)" = Linux ] || lacking 'install Swift 6 or newer'
[ "$(id -u)" = 0 ] || lacking 'there is no Swift 6 here, and only root can make a root directory for one'
if [ ! -d "$root" ]; then
    command -v apt-get >/dev/null || lacking 'there is no Swift 6 here, and no apt-get to get one with'
    # One maker at a time; a second one waits here and then finds the root.
    mkdir -p "$cache"
    exec 9>"$root.lock"
    flock 9
    [ -d "$root" ] || make_root
    exec 9>&-
fi
[ "$#" -eq 0 ] || become "$root" "$@"
