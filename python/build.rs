//! Linker flags for the extension.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").as_deref() == Ok("linux") {
        // Rust would export the C functions of dependencies too, and they could replace the host's.
        println!("cargo::rustc-cdylib-link-arg=-Wl,--exclude-libs=ALL");
    }
}
