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
        if loader_reads_packed_relocations() {
            // Relocations then take a fiftieth of the space.
            println!("cargo::rustc-cdylib-link-arg=-Wl,-z,pack-relative-relocs");
        }
    }
}

/// Whether the library is built for this machine's glibc, and that is 2.36 or newer. The packages have their own linker, and an
/// older glibc.
fn loader_reads_packed_relocations() -> bool {
    let native =
        std::env::var("HOST") == std::env::var("TARGET") && std::env::var("RUSTC_LINKER").is_err();
    let version =
        std::process::Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok().and_then(
            |output| {
                String::from_utf8(output.stdout)
                    .ok()?
                    .trim()
                    .strip_prefix("glibc 2.")?
                    .split('.')
                    .next()?
                    .parse::<u32>()
                    .ok()
            },
        );
    native && version >= Some(36)
}
