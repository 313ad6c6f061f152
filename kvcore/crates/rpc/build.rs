//! Generates Rust code from `proto/` without a system `protoc`.
#![allow(clippy::print_stdout)] // cargo reads directives from stdout

use std::error::Error;
use std::path::Path;

use prost::Message;
use protox::prost_reflect::{DescriptorPool, Kind};

const FILES: [&str; 10] = [
    "distkv/v1/backup.proto",
    "distkv/v1/kv.proto",
    "distkv/v1/coordination.proto",
    "distkv/v1/queues.proto",
    "distkv/v1/cluster.proto",
    "distkv/v1/key_groups.proto",
    "distkv/v1/snapshots.proto",
    "distkv/v1/execute.proto",
    "distkv/v1/operate.proto",
    "distkv/v1/peer.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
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
        .boxed(".distkv.v1.Execute.snapshot")
        .codec_path("crate::grpc::decode::BoundedCodec")
        .build_transport(false)
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)?;
    Ok(())
}

/// Implements `grpc::decode::Schema` for every message.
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
        let name = message.name();
        let arms = fields.collect::<String>();
        code += &format!(
            "impl Schema for {name} {{ fn field(tag: u32) -> Field {{ match tag {{ {arms}_ => Field::Scalar }} }} }}\n"
        );
    }
    Ok(code)
}
