//! Linker flags for the shared library.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_VENDOR").as_deref() != Ok("apple") {
        // A JVM closes it with an undeployed application, while its threads may still be ending.
        println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
        // Rust would export the C functions of dependencies too, and they could replace the host's.
        println!("cargo::rustc-cdylib-link-arg=-Wl,--exclude-libs=ALL");
    }
}
