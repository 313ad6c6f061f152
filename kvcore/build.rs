//! Turns `proto/` into Rust, without a system `protoc`.
#![allow(clippy::print_stdout)] // it is how a build script talks to cargo

use std::error::Error;
use std::path::Path;

use prost::Message;

const FILES: [&str; 6] = [
    "distkv/v1/backup.proto",
    "distkv/v1/kv.proto",
    "distkv/v1/coordination.proto",
    "distkv/v1/cluster.proto",
    "distkv/v1/execute.proto",
    "distkv/v1/peer.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new("..").join("proto");
    println!("cargo:rerun-if-changed=build.rs");
    for file in FILES {
        println!("cargo:rerun-if-changed={}", root.join(file).display());
    }
    let descriptors = protox::compile(FILES, [&root])?;
    // What clients ask the server for that know nothing of these files.
    let out = std::env::var("OUT_DIR")?;
    std::fs::write(Path::new(&out).join("descriptors.bin"), descriptors.encode_to_vec())?;
    // `Bytes` are slices of the buffer that was received: a value is not copied on its way in.
    tonic_prost_build::configure()
        .bytes(".")
        .build_transport(false)
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)?;
    Ok(())
}
