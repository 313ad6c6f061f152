//! Linker flags for the shared library.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").as_deref() == Ok("linux") {
        // The soname changes only when the ABI breaks.
        println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libdistkv.so.0");
        // The library's threads may still be exiting when the host calls dlclose, so never unmap it.
        println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
        // Rust would export the C functions of dependencies too, and they could replace the host's.
        println!("cargo::rustc-cdylib-link-arg=-Wl,--exclude-libs=ALL");
    } else if std::env::var("CARGO_CFG_TARGET_VENDOR").as_deref() == Ok("apple") {
        // The default is the path in the build directory. A library with thread-local variables is never unloaded there.
        println!("cargo::rustc-cdylib-link-arg=-Wl,-install_name,@rpath/libdistkv.dylib");
    }
}
