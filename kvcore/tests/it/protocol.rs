//! Tests that the public protobuf schema stays backward compatible.

use std::collections::BTreeSet;

use kvcore_rpc::message::DESCRIPTORS;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use prost_reflect::{DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

/// The public schema files.
const PUBLIC: [&str; 4] = [
    "distkv/v1/kv.proto",
    "distkv/v1/cluster.proto",
    "distkv/v1/coordination.proto",
    "distkv/v1/queues.proto",
];
const BASELINE: &str = include_str!("../../../proto/promised.txt");

/// One line per schema element that affects the wire format or generated code.
fn lines(files: FileDescriptorSet) -> BTreeSet<String> {
    let pool = DescriptorPool::from_file_descriptor_set(files).unwrap();
    let mut lines = BTreeSet::new();
    for file in pool.files().filter(|file| PUBLIC.contains(&file.name())) {
        for service in file.services() {
            for method in service.methods() {
                let stream = |streams| if streams { "stream " } else { "" };
                lines.insert(format!(
                    "rpc {}({}{}) returns ({}{})",
                    method.full_name(),
                    stream(method.is_client_streaming()),
                    method.input().full_name(),
                    stream(method.is_server_streaming()),
                    method.output().full_name(),
                ));
            }
        }
        file.messages().for_each(|message| add_message(&mut lines, &message));
        file.enums().for_each(|descriptor| add_enum(&mut lines, &descriptor));
    }
    lines
}

fn add_message(lines: &mut BTreeSet<String>, message: &MessageDescriptor) {
    lines.insert(format!("message {}", message.full_name()));
    for field in message.fields() {
        let kind = match field.kind() {
            Kind::Message(message) => message.full_name().to_owned(),
            Kind::Enum(descriptor) => descriptor.full_name().to_owned(),
            kind => format!("{kind:?}").to_lowercase(),
        };
        let name = field.full_name();
        let number = field.number();
        lines.insert(format!("{name} = {number} {}{kind}", label(&field)));
    }
    message.child_messages().for_each(|child| add_message(lines, &child));
    message.child_enums().for_each(|child| add_enum(lines, &child));
}

/// The field's cardinality and presence. Without presence, unset equals the default.
fn label(field: &FieldDescriptor) -> String {
    match field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) {
        Some(oneof) => format!("oneof {} ", oneof.name()),
        None if field.is_list() => "repeated ".to_owned(),
        None if field.is_map() => "map ".to_owned(),
        None if field.supports_presence() => "optional ".to_owned(),
        None => String::new(),
    }
}

fn add_enum(lines: &mut BTreeSet<String>, descriptor: &EnumDescriptor) {
    lines.insert(format!("enum {}", descriptor.full_name()));
    for value in descriptor.values() {
        lines.insert(format!("{} = {}", value.full_name(), value.number()));
    }
}

fn files() -> FileDescriptorSet {
    FileDescriptorSet::decode(DESCRIPTORS).unwrap()
}

fn baseline() -> BTreeSet<String> {
    BASELINE.lines().map(str::to_owned).collect()
}

#[test]
fn the_schema_is_backward_compatible() {
    let current = lines(files());
    let baseline = baseline();
    let broken: Vec<_> = baseline.difference(&current).collect();
    assert!(broken.is_empty(), "changed or removed from the public schema: {broken:#?}");
    let new: Vec<_> = current.difference(&baseline).map(String::as_str).collect();
    assert!(new.is_empty(), "new, to be added to proto/promised.txt:\n{}", new.join("\n"));
}

/// The baseline lines that a change to `kv.proto` breaks.
fn broken_by(change: impl FnOnce(&mut FileDescriptorProto)) -> Vec<String> {
    let mut files = files();
    change(files.file.iter_mut().find(|file| file.name() == PUBLIC[0]).unwrap());
    let current = lines(files);
    baseline().into_iter().filter(|line| !current.contains(line)).collect()
}

fn message<'a>(file: &'a mut FileDescriptorProto, name: &str) -> &'a mut DescriptorProto {
    file.message_type.iter_mut().find(|message| message.name() == name).unwrap()
}

#[test]
fn breaking_changes_are_detected() {
    let presence = broken_by(|file| {
        let put = message(file, "PutRequest");
        put.oneof_decl.clear();
        for field in &mut put.field {
            field.proto3_optional = None;
            field.oneof_index = None;
        }
    });
    assert_eq!(presence, ["distkv.v1.PutRequest.if_revision = 3 optional uint64"]);

    let oneof = broken_by(|file| {
        let result = message(file, "BatchResult");
        result.oneof_decl.clear();
        result.field.iter_mut().for_each(|field| field.oneof_index = None);
    });
    assert_eq!(oneof.len(), 3, "{oneof:?}");

    let streaming = broken_by(|file| {
        let method = file.service.iter_mut().flat_map(|service| &mut service.method);
        method.for_each(|method| method.server_streaming = Some(false));
    });
    assert_eq!(streaming.len(), 1, "{streaming:?}");

    let number = broken_by(|file| {
        let keys = message(file, "GetRequest").field.iter_mut();
        keys.filter(|field| field.name() == "key").for_each(|field| field.number = Some(17));
    });
    assert_eq!(number, ["distkv.v1.GetRequest.key = 1 bytes"]);
}

#[test]
fn nested_messages_are_covered() {
    let mut files = files();
    let file = files.file.iter_mut().find(|file| file.name() == PUBLIC[0]).unwrap();
    let mut inner = message(file, "Attempt").clone();
    inner.name = Some("Inner".to_owned());
    message(file, "GetRequest").nested_type.push(inner);
    let current = lines(files);
    let new: Vec<_> = current.difference(&baseline()).cloned().collect();
    assert!(new.contains(&"message distkv.v1.GetRequest.Inner".to_owned()), "{new:?}");
    assert!(new.contains(&"distkv.v1.GetRequest.Inner.sequence = 2 uint64".to_owned()), "{new:?}");
}
