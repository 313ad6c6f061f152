#!/bin/sh
# Runs the compiler for the crates of the workspace. Its path gives each clone results of its own: see env.sh.
#
# It optimizes the core's libraries a little where the profile does not, because the tests take several times as long on
# unoptimized ones. A profile cannot do that without also optimizing the core's tests, which doubles the time to compile.
case " $* " in
*' --test '* | *' opt-level='*) ;;
*' --crate-name kvcore '* | *' --crate-name kvcore_'*) exec "$@" -C opt-level=1 ;;
esac
exec "$@"
