//! The rules for key groups, and the one declaration that may be in progress. ADR 0027 describes the protocol.

use serde::{Deserialize, Serialize};

use super::change::Decision;
use super::state::{State, refused};
use crate::types::key_groups::{Colocation, Declaration, Rules, Stage};
use crate::types::{Kind, level};

/// What the metadata holds from feature level 9 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGroups {
    /// The active rules.
    pub rules: Rules,
    /// For each rule, the last deadline of a command that was applied before it.
    sessions_until_ms: Vec<u64>,
    /// No split begins while there is one.
    pub declaration: Option<Declaration>,
}

impl KeyGroups {
    /// Those of a cluster that starts with these rules.
    pub(super) fn restored(rules: Rules) -> KeyGroups {
        KeyGroups { sessions_until_ms: vec![0; rules.all().len()], rules, declaration: None }
    }

    /// Whether a command with this deadline may have been applied before its key got a rule.
    pub fn may_predate_rule(&self, key: &[u8], not_after_ms: u64) -> bool {
        let until = self.rules.find(key).and_then(|(index, _)| self.sessions_until_ms.get(index));
        until.is_some_and(|until| not_after_ms <= *until)
    }
}

impl State {
    pub(super) fn begin_declaration(&mut self, rule: Colocation) -> Decision {
        let KeyGroups { rules, declaration, .. } = &self.key_groups;
        if rules.contains(&rule) || declaration.as_ref().is_some_and(|it| it.rule == rule) {
            return Decision::Done;
        }
        let allowed = level::require(self.level, level::KEY_GROUPS, "a key group");
        if let Err(error) = allowed.and_then(|()| rules.check_new(&rule)) {
            return refused(error.kind(), error.message());
        }
        if declaration.is_some() {
            return refused(Kind::Unavailable, "another key group is being declared; retry later");
        }
        let (id, roots) = (self.issue().0, self.config.partitions);
        self.key_groups.declaration = Some(Declaration { id, roots, rule, stage: Stage::Fence });
        self.advance();
        Decision::Done
    }

    /// Decides a declaration, or without a stage ends a decided one. Only the first decision counts.
    pub(super) fn advance_declaration(&mut self, id: u64, next: Option<Stage>) -> Decision {
        let groups = &mut self.key_groups;
        let Some(declaration) = groups.declaration.as_mut().filter(|it| it.id == id) else {
            return Decision::Done;
        };
        match (declaration.stage, next) {
            (Stage::Fence, Some(stage)) => {
                declaration.stage = stage;
                if let Stage::Activate(counters) = stage {
                    groups.rules.push(declaration.rule.clone());
                    groups.sessions_until_ms.push(counters.sessions_until_ms);
                    self.table.layout.rules = groups.rules.clone();
                }
            }
            (Stage::Cancel | Stage::Activate(_), None) => groups.declaration = None,
            _ => return Decision::Done,
        }
        self.advance();
        Decision::Done
    }
}
