# Source this in the root of a checkout to compile from the user's copy of the sources: `. scripts/copy.sh`. It updates the
# copy, sets SOURCE_COPY to its path, and sources its env.sh.
#
# Cargo and make go by paths and modification times, so each clone would compile everything again. The copy has one path for
# all clones, and a file in it is rewritten only if its contents differ. Files that git ignores are neither copied nor deleted.
#
# The copy stays locked until the calling shell and its children have ended.
# shellcheck shell=bash

if [ -z "${SOURCE_COPY:-}" ]; then
    cache=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}
    target=${CARGO_TARGET_DIR:-$cache/target}
    SOURCE_COPY=$target/sources
    mkdir -p "$SOURCE_COPY" || return
    SOURCE_COPY=$(realpath "$SOURCE_COPY")
    export SOURCE_COPY
    exec 8>"$SOURCE_COPY.lock"
    if ! flock --nonblock 8; then
        echo "waiting for another build or test; \`fuser $SOURCE_COPY.lock\` lists its processes" >&2
        flock 8
    fi
    # The cache and the target directory may be inside the checkout. Status 24 means that a file was deleted during the copy,
    # such as the lock file of a git command.
    rsync --recursive --links --perms --checksum --delete-after --filter=':-p .gitignore' \
        --exclude="/$(realpath -m --relative-to=. "$cache")/" --exclude="/$(realpath --relative-to=. "$target")/" \
        ./ "$SOURCE_COPY/" || [ $? = 24 ] || return
fi
# Line numbers in backtraces make each of the many test programs several times as large.
export CARGO_PROFILE_DEV_DEBUG=${CARGO_PROFILE_DEV_DEBUG:-false}
# shellcheck source=scripts/env.sh
. "$SOURCE_COPY/scripts/env.sh"
