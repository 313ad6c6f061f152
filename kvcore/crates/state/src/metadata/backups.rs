//! The latest scheduled backup, through which members take turns. From feature level 11 on.

use kvcore_types::{Kind, NodeId};

use super::change::Decision;
use super::records::BackupAttempt;
use super::state::{State, refused};

impl State {
    pub(super) fn begin_backup(&mut self, number: u64, node: NodeId, began_ms: u64) -> Decision {
        if number != self.backup.number + 1 {
            return refused(Kind::Conflict, "another member has begun the backup");
        }
        let repeated = self.backup.running;
        let mut failure = self.backup.failure.take();
        // One interruption is normal in a deploy.
        if repeated && self.backup.repeated {
            failure = Some("because its member stopped, as did that of the one before".into());
        }
        self.backup = BackupAttempt { number, node, began_ms, running: true, repeated, failure };
        self.bump_epoch();
        Decision::Done
    }

    pub(super) fn end_backup(&mut self, number: u64, failure: Option<String>) -> Decision {
        if number == self.backup.number && self.backup.running {
            self.backup.running = false;
            self.backup.failure = failure;
            self.bump_epoch();
        }
        Decision::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_member_gets_each_backup_and_two_interruptions_are_a_failure() {
        let mut state = State::default();
        for (number, failed) in [(1, false), (2, false), (3, true)] {
            assert_eq!(state.begin_backup(number, NodeId(1), 0), Decision::Done);
            assert_ne!(state.begin_backup(number, NodeId(2), 0), Decision::Done);
            state.end_backup(number - 1, None);
            assert_eq!(state.backup.failure.is_some(), failed);
        }
        state.end_backup(3, None);
        assert_eq!(state.backup.failure, None);
    }
}
