//! uniffi's binding generator, pinned to the uniffi version that the library uses.
//!
//! `make` runs it on an unstripped `libdistkv_uniffi.so` and `uniffi.toml`. Its output is not committed.

fn main() {
    uniffi::uniffi_bindgen_main();
}
