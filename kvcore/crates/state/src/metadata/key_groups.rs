//! The rules for key groups, and the one declaration that may be in progress. ADR 0027 describes the protocol.

use kvcore_types::key_groups::{Colocation, Declaration, Stage};
use kvcore_types::{Kind, level};

use super::change::Decision;
use super::records::KeyGroups;
use super::state::{State, refused};

impl State {
    pub(super) fn begin_declaration(&mut self, rule: Colocation) -> Decision {
        let KeyGroups { rules, declaration, .. } = &self.key_groups;
        if rules.contains(&rule)
            || declaration.as_ref().is_some_and(|declared| declared.rule == rule)
        {
            return Decision::Done;
        }
        let allowed = level::require(self.level, level::KEY_GROUPS, "a key group");
        if let Err(error) = allowed.and_then(|()| rules.check_new(&rule)) {
            return refused(error.kind(), error.message());
        }
        if declaration.is_some() {
            return refused(Kind::Unavailable, "another key group is being declared; retry later");
        }
        let id = self.allocate_id().0;
        let roots = self.config.partitions;
        self.key_groups.declaration = Some(Declaration { id, roots, rule, stage: Stage::Fence });
        self.bump_epoch();
        Decision::Done
    }

    /// Decides a declaration, or without a stage ends a decided one. Only the first decision counts.
    pub(super) fn advance_declaration(&mut self, id: u64, next: Option<Stage>) -> Decision {
        let groups = &mut self.key_groups;
        let Some(declaration) = groups.declaration.as_mut().filter(|declared| declared.id == id)
        else {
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
        self.bump_epoch();
        Decision::Done
    }
}
