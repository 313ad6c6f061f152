//! Checks the target, compiles the extension of RocksDB, and generates Rust code from `proto/` without a system `protoc`.
#![allow(clippy::print_stdout)] // cargo reads directives from stdout

use std::error::Error;
use std::path::Path;

use prost::Message;
use protox::prost_reflect::{DescriptorPool, Kind};

const FILES: [&str; 9] = [
    "distkv/v1/backup.proto",
    "distkv/v1/kv.proto",
    "distkv/v1/coordination.proto",
    "distkv/v1/queues.proto",
    "distkv/v1/cluster.proto",
    "distkv/v1/key_groups.proto",
    "distkv/v1/execute.proto",
    "distkv/v1/operate.proto",
    "distkv/v1/peer.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    check_target()?;
    println!("cargo:rustc-check-cfg=cfg(rocksdb_extension)");
    #[cfg(feature = "rocksdb")]
    compile_extension()?;
    // A symbolic link in a checkout, which `cargo package` and `cargo vendor` follow.
    let root = Path::new("proto");
    println!("cargo:rerun-if-changed=build.rs");
    for file in FILES {
        println!("cargo:rerun-if-changed={}", root.join(file).display());
    }
    let descriptors = protox::compile(FILES, [root])?;
    // The descriptor set for gRPC server reflection.
    let out = std::env::var("OUT_DIR")?;
    std::fs::write(Path::new(&out).join("descriptors.bin"), descriptors.encode_to_vec())?;
    std::fs::write(Path::new(&out).join("schema.rs"), schema(&descriptors.encode_to_vec())?)?;
    // `Bytes` fields are slices of the receive buffer, so decoding does not copy values.
    tonic_prost_build::configure()
        .bytes(".")
        // By far the largest reply, and a rare one: inline, it would set the size of every frame.
        .boxed(".distkv.v1.Reply.body.pong")
        .codec_path("crate::rpc::grpc::decode::BoundedCodec")
        .build_transport(false)
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)?;
    Ok(())
}

fn check_target() -> Result<(), Box<dyn Error>> {
    let is_set = |name| std::env::var_os(name).is_some();
    if !is_set("CARGO_CFG_UNIX") {
        return Err(
            "distkv needs Linux or macOS; on Windows, use WSL 2, or call a node through gRPC"
                .into(),
        );
    }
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
    if is_set("CARGO_FEATURE_ROCKSDB")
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

/// Implements `rpc::grpc::decode::Schema` for every message.
fn schema(descriptors: &[u8]) -> Result<String, Box<dyn Error>> {
    let mut code = String::new();
    for message in DescriptorPool::decode(descriptors)?.all_messages() {
        let fields = message.fields().filter_map(|field| {
            let shape = match (field.kind(), field.is_list()) {
                (Kind::Message(inner), false) => format!("Field::Message({}::field)", inner.name()),
                (Kind::Message(inner), true) => {
                    format!("Field::Messages({0}::field, size_of::<{0}>())", inner.name())
                }
                (Kind::Bytes | Kind::String, true) => "Field::Strings".into(),
                (_, true) => "Field::Numbers".into(),
                (_, false) => return None,
            };
            Some(format!("{} => {shape}, ", field.number()))
        });
        let (name, arms) = (message.name(), fields.collect::<String>());
        code += &format!(
            "impl Schema for {name} {{ fn field(tag: u32) -> Field {{ match tag {{ {arms}_ => Field::Scalar }} }} }}\n"
        );
    }
    Ok(code)
}
