//! Checks the description of every request in the protocol against what the request does.

use kvcore_types::Command;
use kvcore_types::transaction::Access;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, Value};

use super::*;

/// The empty message, and one for each alternative of its `oneof`s, recursively.
fn variants(descriptor: &MessageDescriptor) -> Vec<DynamicMessage> {
    let mut all = vec![DynamicMessage::new(descriptor.clone())];
    for field in descriptor.fields().filter(|field| field.containing_oneof().is_some()) {
        let values = match field.kind().as_message() {
            Some(inner) => variants(inner).into_iter().map(Value::Message).collect(),
            None => vec![Value::default_value_for_field(&field)],
        };
        for value in values {
            let mut message = all[0].clone();
            message.set_field(&field, value);
            all.push(message);
        }
    }
    all
}

fn operations() -> Vec<Execute> {
    let pool = DescriptorPool::decode(message::DESCRIPTORS).unwrap();
    let all = variants(&pool.get_message_by_name("distkv.v1.Execute").unwrap());
    all.iter().map(|message| message.transcode_to().unwrap()).collect()
}

#[test]
fn a_logged_command_needs_write_permission() {
    let mut commands = 0;
    for execute in operations() {
        let Ok(Command { mutation, .. }) = Command::try_from(execute.clone()) else { continue };
        let Description { permission, retry, .. } = describe_execute(&execute);
        assert_eq!(retry, Ambiguous, "{execute:?}");
        if mutation.accesses().any(|access| matches!(access, Access::Write(_))) {
            let guarded =
                matches!(permission, Needs::Write(_) | Needs::ReadWrite(_) | Needs::Lock(_));
            assert!(guarded, "{execute:?}");
        }
        commands += 1;
    }
    assert!(commands >= 8, "{commands}");
}

#[test]
fn operations_on_data_need_a_grant_and_do_not_use_the_quota_of_raft() {
    for execute in operations() {
        let Description { permission, priority, .. } = describe_execute(&execute);
        assert!(!matches!(permission, Needs::User), "{execute:?}");
        assert!([Client, Waiting, Poll].contains(&priority), "{execute:?}");
    }
}

#[test]
fn a_forwarded_operation_is_for_nodes_only() {
    for execute in operations() {
        let forwarded = Execute { hops: 1, ..execute.clone() };
        let description = describe_execute(&forwarded);
        assert!(matches!(description.permission, Needs::Node), "{execute:?}");
        assert_eq!(description.name.label, None, "{execute:?}");
    }
}
