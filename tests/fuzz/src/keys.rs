//! Fuzzes the storage engine's key encoding.

use bytes::Bytes;
use kvcore::engine::{Batch, Engine, Family, MemoryEngine, keys};
use kvcore::types::{GroupId, SessionId};

use crate::Input;

/// Keys keep their order, lie in the range of their own group and read back; what is none of ours is passed over.
pub fn keys(input: &[u8]) {
    let mut input = Input::new(input);
    let groups = [input.number(), input.number()].map(|number| GroupId::from_number(number as u32));
    let (one, other) = (input.bytes(), input.bytes());
    if let [Some(group), Some(neighbour)] = groups {
        let stored = Bytes::from(keys::data(group, one));
        assert_eq!(keys::user_key(&stored).unwrap(), one);
        assert_eq!(stored.as_ref().cmp(&keys::data(group, other)), one.cmp(other));
        assert!(keys::data_range(group).contains(&stored.to_vec()));
        let same = group == neighbour;
        assert_eq!(keys::data_range(neighbour).contains(&stored.to_vec()), same);
        let answer = keys::session(group, SessionId(input.number()), input.number());
        assert!(keys::session_range(group).contains(&answer));
        assert_eq!(keys::meta_range(neighbour).contains(&answer), same);
        let (session, sequence) = keys::parse_session(&answer).unwrap();
        assert_eq!(keys::session(group, session, sequence), answer);
    }
    let engine = MemoryEngine::new(usize::MAX);
    let mut batch = Batch::new();
    while !input.is_empty() {
        let foreign = input.bytes();
        keys::parse_session(foreign);
        keys::user_key(&Bytes::copy_from_slice(foreign));
        batch.put(Family::Meta, foreign, "value");
    }
    engine.write(&batch).unwrap();
    for (group, _) in keys::replicas(engine.view().unwrap().as_ref()).unwrap() {
        assert!(engine.get(Family::Meta, &keys::replica(group)).unwrap().is_some());
    }
}
