//! Conversions of the rules for key groups.

use bytes::Bytes;
use kvcore_types::key_groups::{Colocation, Rules};

use crate::message;

impl From<&Colocation> for message::Colocation {
    fn from(rule: &Colocation) -> message::Colocation {
        message::Colocation { prefix: rule.prefix.clone(), segments: rule.segments }
    }
}

impl From<&message::Colocation> for Colocation {
    fn from(rule: &message::Colocation) -> Colocation {
        Colocation::new(Bytes::copy_from_slice(&rule.prefix), rule.segments)
    }
}

/// Decodes rules.
pub fn rules(all: &[message::Colocation]) -> Rules {
    Vec::from_iter(all.iter().map(Colocation::from)).into()
}

/// Encodes rules.
pub fn rules_to_wire(rules: &Rules) -> Vec<message::Colocation> {
    rules.all().iter().map(Into::into).collect()
}
