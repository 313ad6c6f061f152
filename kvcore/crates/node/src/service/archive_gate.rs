//! Holds back the replies of a last member whose archive may have a final record.
//!
//! A successor can then take over at any time. So a write is acknowledged only once the archive has it, and anything else
//! about the data only under a lease.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use kvcore_rpc::Answer;
use kvcore_rpc::message::{reply, request};
use kvcore_rpc::operation::{Priority, describe, may_write};
use kvcore_state::metadata::Change;
use kvcore_types::Result;
use tokio::time::Instant;

use crate::context::Core;

/// What one request's reply may have to wait for.
pub(super) struct ArchiveGate {
    core: Arc<Core>,
    role: Role,
    began: Instant,
    timeout: Duration,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    /// Also a write that has ended.
    Read,
    Write,
    /// A request for a lock or a job. It mostly waits, so reads do not take it for a write in progress.
    WaitingWrite,
}

impl ArchiveGate {
    /// `None` if the reply need not wait. That is so for a read that arrives before any final record, because no successor has
    /// acknowledged a write by then.
    pub(super) fn of(core: &Arc<Core>, request: &request::Body, timeout: Duration) -> Option<Self> {
        let archive = core.cluster.process.archive.as_ref()?;
        let role = if !may_write(request) && !changes_settings(request) {
            Role::Read
        } else if describe(request).priority == Priority::Waiting {
            Role::WaitingWrite
        } else {
            archive.begin_write();
            Role::Write
        };
        let shows_data = matches!(request, request::Body::Execute(_));
        let may_wait = role != Role::Read || shows_data && archive.get().may_be_final;
        may_wait.then(|| ArchiveGate { core: core.clone(), role, began: Instant::now(), timeout })
    }

    /// Passes on the reply when it is safe. A failure waits like a read, since a failed condition tells of the data too.
    pub(super) async fn hold(mut self, answer: Answer) -> Result<reply::Body> {
        let reply = answer.await;
        let turn = self.end_write();
        let archive = self.core.cluster.process.archive.as_ref();
        let Some(archive) = archive.filter(|archive| archive.get().is_synchronous()) else {
            return reply;
        };
        let left = self.timeout.saturating_sub(self.began.elapsed());
        match turn.filter(|_| reply.is_ok()) {
            Some(turn) => archive.acknowledge(turn, left).boxed().await?,
            None => archive.confirm_read(&*self.core.env.clock, left).boxed().await?,
        }
        reply
    }

    fn end_write(&mut self) -> Option<u64> {
        let archive = self.core.cluster.process.archive.as_ref()?;
        match std::mem::replace(&mut self.role, Role::Read) {
            Role::Read => None,
            Role::Write => archive.end_write(),
            Role::WaitingWrite => archive.round_for_write(),
        }
    }
}

impl Drop for ArchiveGate {
    /// A write whose caller has given up may have been applied too.
    fn drop(&mut self) {
        self.end_write();
    }
}

/// Whether another member proposes a change that the archive must have. That member does not wait for the archive itself.
fn changes_settings(request: &request::Body) -> bool {
    let request::Body::Propose(propose) = request else { return false };
    Change::decode(&propose.command).is_ok_and(|change| change.is_backed_up())
}
