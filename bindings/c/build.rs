//! What the linker must know of the shared library.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").as_deref() == Ok("linux") {
        // The name that programs remember: it changes only when the ABI breaks.
        println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libdistkv.so.0");
        // The library's threads may still be on their way out when a host calls dlclose: never unmap
        // the code under them.
        println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
    }
    let target =
        ["ARCH", "OS", "ENV"].map(|part| std::env::var(format!("CARGO_CFG_TARGET_{part}")));
    if target.iter().flatten().eq(["x86_64", "linux", "gnu"]) {
        // Functions that came out the same are kept once, which keeps the library within its size limit. `safe`
        // would skip those of Rust, which does not promise distinct addresses anyway. LLD can do that, the linker that
        // rustc brings along for this target; others may not know the option.
        println!("cargo::rustc-cdylib-link-arg=-Wl,--icf=all");
    }
}
