#!/bin/sh
# A workspace wrapper that runs clippy and denies warnings. With it, `cargo doc` reuses what `cargo check` has
# analysed, which it cannot after `cargo clippy`. Cargo does not notice changes here: set lints in Cargo.toml.
exec clippy-driver "$@" -D warnings
