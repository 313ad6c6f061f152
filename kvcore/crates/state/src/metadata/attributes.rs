//! Tagged attributes of members. From feature level 15 on.
//!
//! Every version stores the tags that it does not know, so a new attribute that older versions may ignore needs neither a
//! new change nor a new level.

use kvcore_types::{NodeId, level};

use super::change::{Change, Decision};
use super::state::{State, refused};

/// Present, with an empty value, while the member was last seen on probation after joining.
const SHORT_LIVED: u32 = 1;

impl Change {
    /// Records whether a member is [short-lived](State::is_short_lived).
    pub fn set_short_lived(node: NodeId, short_lived: bool) -> Change {
        Change::SetAttribute { node, tag: SHORT_LIVED, value: short_lived.then(Vec::new) }
    }
}

impl State {
    /// Whether a member was last seen on probation after joining.
    pub fn is_short_lived(&self, node: NodeId) -> bool {
        self.attributes.contains_key(&(node, SHORT_LIVED))
    }

    pub(super) fn set_attribute(
        &mut self,
        node: NodeId,
        tag: u32,
        value: Option<Vec<u8>>,
    ) -> Decision {
        if let Err(error) = level::require(self.level, level::ATTRIBUTES, "a member's attribute") {
            return refused(error.kind(), error.message());
        }
        if !self.members.contains_key(&node) {
            return self.non_member_result(node);
        }
        if self.attributes.get(&(node, tag)) != value.as_ref() {
            match value {
                Some(value) => self.attributes.insert((node, tag), value),
                None => self.attributes.remove(&(node, tag)),
            };
            self.bump_epoch();
        }
        Decision::Done
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::ClusterId;
    use kvcore_types::config::ClusterConfig;

    use super::*;
    use crate::metadata::NewMember;

    #[test]
    fn attributes_are_stored_with_unknown_tags_until_their_member_is_removed() {
        let member = |id| NewMember {
            node: NodeId(id),
            address: id.to_string(),
            zone: None,
            weight_milli: 1000,
        };
        let mut state = State::default();
        let level = level::MACHINES;
        let node = NodeId(2);
        let cluster = ClusterId(1);
        let config = ClusterConfig::default();
        state.change(Change::FoundAt { cluster, config, founder: member(1), level });
        state.change(Change::JoinAt { member: member(2), replaces: None, level });
        assert!(state.change(Change::set_short_lived(node, true)).into_result().is_err());
        assert_eq!(State::decode(&state.encode().unwrap()).unwrap(), state);

        state.change(Change::Raise { level: level::ATTRIBUTES, members: vec![NodeId(1), node] });
        state.change(Change::set_short_lived(node, true));
        state.change(Change::SetAttribute { node, tag: 300, value: Some(vec![7]) });
        let encoded = state.encode().unwrap();
        assert!(encoded.ends_with(&[2, 2, 1, 0, 2, 0xac, 2, 1, 7]), "{encoded:?}");
        assert_eq!(State::decode(&encoded).unwrap(), state);
        state.change(Change::set_short_lived(node, true));
        assert_eq!(state.encode().unwrap(), encoded, "a repetition changes nothing");
        assert!(state.is_short_lived(node) && !state.is_short_lived(NodeId(1)));
        state.change(Change::Remove { node });
        assert!(state.attributes.is_empty());
    }
}
