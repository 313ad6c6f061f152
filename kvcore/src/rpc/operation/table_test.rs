//! Checks the description of every request in the protocol against what the request does.

use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, Value};

use super::*;
use crate::types::transaction::Access;
use crate::types::{Command, Mutation};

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
    let mut all: Vec<Execute> = all.iter().map(|it| it.transcode_to().unwrap()).collect();
    // The expiries decide the level, whichever variant carries them.
    let ttl = message::WriteExpiry { expiry: Some(message::write_expiry::Expiry::TtlMs(1000)) };
    let commit = message::Commit { expiries: vec![ttl], ..Default::default() };
    all.push(Execute { operation: Some(Operation::Commit(commit)), ..Default::default() });
    all
}

#[test]
fn a_logged_command_needs_write_permission_and_a_level_that_can_decode_it() {
    let mut commands = 0;
    for execute in operations() {
        let Ok(Command { mutation, .. }) = Command::try_from(execute.clone()) else { continue };
        let Description { permission, level, retry, .. } = describe_execute(&execute);
        let original = matches!(
            mutation,
            Mutation::Put { .. } | Mutation::Delete { .. } | Mutation::Batch { .. }
        );
        let min_level = match (original, mutation.is_timed()) {
            (true, _) => 0,
            (false, false) => TRANSACTIONS,
            (false, true) => COORDINATION,
        };
        assert!(level.map_or(0, |feature| feature.0) >= min_level, "{execute:?}");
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
        let Description { permission, level, route, priority, .. } = describe_execute(&execute);
        assert!(!matches!(permission, Needs::User), "{execute:?}");
        assert!([Client, Waiting, Poll].contains(&priority), "{execute:?}");
        // Only a replica checks the level of an operation.
        assert!(level.is_none() || !matches!(route, Route::Local), "{execute:?}");
    }
}

#[test]
fn a_forwarded_operation_is_for_nodes_only_and_keeps_its_level() {
    for execute in operations() {
        let forwarded = Execute { hops: 1, ..execute.clone() };
        let (first, second) = (describe_execute(&execute), describe_execute(&forwarded));
        assert!(matches!(second.permission, Needs::Node), "{execute:?}");
        assert_eq!(second.name.label, None, "{execute:?}");
        assert_eq!(first.level.map(|it| it.0), second.level.map(|it| it.0), "{execute:?}");
    }
}
