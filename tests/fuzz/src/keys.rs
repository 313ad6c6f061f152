//! Fuzzes the storage engine's key encoding, and that of keys with parts.

use bytes::Bytes;
use kvcore_storage::engine::{Batch, Engine, Family, MemoryEngine, keys};
use kvcore_types::{GroupId, KeyPart, SessionId, key, key_parts};

use crate::Input;

/// Checks that encoded keys preserve order, stay in their group's range and round-trip. Malformed keys are skipped.
pub fn keys(input: &[u8]) {
    let mut input = Input::new(input);
    let groups = [input.number(), input.number()].map(|number| GroupId::from_number(number as u32));
    let one = input.bytes();
    let other = input.bytes();
    if let [Some(group), Some(neighbour)] = groups {
        let stored = Bytes::from(keys::data(group, one));
        assert_eq!(keys::user_key(&stored).unwrap(), one);
        assert_eq!(stored.as_ref().cmp(&keys::data(group, other)), one.cmp(other));
        assert!(keys::data_range(group).contains(&stored.to_vec()));
        let same = group == neighbour;
        assert_eq!(keys::data_range(neighbour).contains(&stored.to_vec()), same);
        let session_key = keys::session(group, SessionId(input.number()), input.number());
        assert!(keys::session_range(group).contains(&session_key));
        assert_eq!(keys::meta_range(neighbour).contains(&session_key), same);
        let (session, sequence) = keys::parse_session(&session_key).unwrap();
        assert_eq!(keys::session(group, session, sequence), session_key);
    }
    let engine = MemoryEngine::new(usize::MAX);
    let mut batch = Batch::new();
    while !input.is_empty() {
        let arbitrary = input.bytes();
        keys::parse_session(arbitrary);
        if let Ok(parts) = key_parts(arbitrary) {
            assert_eq!(key(&parts).as_bytes(), arbitrary);
        }
        let text = [KeyPart::Text(String::from_utf8_lossy(arbitrary).into())];
        assert_eq!(key_parts(key(&text).as_bytes()).unwrap(), text);
        keys::user_key(&Bytes::copy_from_slice(arbitrary));
        batch.put(Family::Meta, arbitrary, "value");
    }
    engine.write(&batch).unwrap();
    for (group, _) in keys::replicas(engine.view().unwrap().as_ref()).unwrap() {
        assert!(engine.get(Family::Meta, &keys::replica(group)).unwrap().is_some());
    }
}
