//! Checks the flags with which RocksDB is compiled, and compiles its extension.
#![allow(clippy::print_stdout)] // cargo reads directives from stdout

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-check-cfg=cfg(rocksdb_extension)");
    check_flags()?;
    #[cfg(feature = "rocksdb")]
    compile_extension()?;
    Ok(())
}

fn check_flags() -> Result<(), Box<dyn Error>> {
    let target = std::env::var("TARGET")?;
    // The `rocksdb` crate takes flags only from the environment. It does not detect F_FULLFSYNC, and only glibc lets an
    // exit handler skip static destructors.
    let (needed, cause) = if target.contains("-apple-") {
        (
            "-DHAVE_FULLFSYNC -fno-c++-static-destructors",
            "RocksDB would lose synced data in a power failure, and could crash at exit",
        )
    } else if target.contains("-musl") {
        ("-fno-c++-static-destructors", "RocksDB could crash at exit")
    } else {
        return Ok(());
    };
    let read = |name: &str| {
        println!("cargo:rerun-if-env-changed={name}");
        std::env::var(name).unwrap_or_default()
    };
    let flags = read("CXXFLAGS") + &read(&format!("CXXFLAGS_{}", target.replace('-', "_")));
    if cfg!(feature = "rocksdb")
        && read("ROCKSDB_LIB_DIR").is_empty()
        && !needed.split(' ').all(|flag| flags.contains(flag))
    {
        return Err(format!("{cause}; build with CXX=clang++ CXXFLAGS='{needed}'").into());
    }
    Ok(())
}

/// The C++ API has no stable ABI, so this needs the headers of exactly the RocksDB that is linked.
#[cfg(feature = "rocksdb")]
fn compile_extension() -> Result<(), Box<dyn Error>> {
    use std::path::Path;

    const SOURCE: &str = "src/engine/rocks/extension.cc";
    println!("cargo:rerun-if-changed={SOURCE}");
    let read = |name: &str| {
        println!("cargo:rerun-if-env-changed={name}");
        std::env::var(name).unwrap_or_default()
    };
    if read("CARGO_CFG_TARGET_OS") != "linux" || read("CARGO_CFG_TARGET_POINTER_WIDTH") != "64" {
        return Ok(());
    }
    let headers = Path::new(&read("DEP_ROCKSDB_CARGO_MANIFEST_DIR")).join("rocksdb/include");
    let version = |headers: &Path| std::fs::read(headers.join("rocksdb/version.h"));
    if !read("ROCKSDB_LIB_DIR").is_empty()
        && version(Path::new(&read("ROCKSDB_INCLUDE_DIR"))).ok() != Some(version(&headers)?)
    {
        return Ok(());
    }
    cc::Build::new()
        .cpp(true)
        .cpp_link_stdlib(None)
        .std("c++20")
        .define("NDEBUG", "1")
        .flags(["-fno-rtti", "-fvisibility=hidden", "-isystem"])
        .flag(headers)
        .file(SOURCE)
        .try_compile("kvcore_rocksdb_extension")?;
    println!("cargo:rustc-cfg=rocksdb_extension");
    Ok(())
}
