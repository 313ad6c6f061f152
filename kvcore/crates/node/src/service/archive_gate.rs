//! Holds back replies while the archive's last record may be final.
//!
//! A successor can then take over at any time. So a reply waits until the archive has all that this node has applied, which
//! covers a write, its deduplicated retry and a read of it alike. It also needs the node's lease.

use std::time::Duration;

use futures::FutureExt;
use kvcore_rpc::message::{execute, request};
use kvcore_rpc::operation::may_write;
use kvcore_state::metadata::{Change, is_stopping};
use kvcore_types::{Error, Kind, Result};
use tokio::time::Instant;

use crate::context::{ArchiveState, ClusterView, Core};

/// What one request's reply may have to wait for.
#[derive(Clone, Copy)]
pub(super) struct ArchiveGate {
    subject: Subject,
    began: Instant,
    timeout: Duration,
}

#[derive(Clone, Copy, PartialEq)]
enum Subject {
    Read,
    Write,
    /// An operator's change, or one of the metadata that the archive must have.
    Settings,
}

impl ArchiveGate {
    /// `None` if the reply never waits.
    pub(super) fn of(core: &Core, request: &request::Body, timeout: Duration) -> Option<Self> {
        let subject = match request {
            request::Body::Execute(_) if may_write(request) => Subject::Write,
            request::Body::Execute(execute) if finds_leader(execute.operation.as_ref()) => {
                return None;
            }
            request::Body::Execute(_) => Subject::Read,
            _ if core.cluster.process.archive.is_none() => return None,
            _ if may_write(request) || changes_settings(request) => Subject::Settings,
            _ => return None,
        };
        Some(ArchiveGate { subject, began: Instant::now(), timeout })
    }

    /// Returns when the reply to a request that has ended may be sent. A `failure` waits too if it tells of the data, as
    /// a failed condition does.
    pub(super) async fn pass(self, core: &Core, failure: Option<Kind>) -> Result<()> {
        let cluster = &core.cluster;
        let Some(archive) = &cluster.process.archive else { return refuse_in_stop(core) };
        let shows_nothing =
            matches!(failure, Some(Kind::Unavailable | Kind::Timeout | Kind::Overloaded));
        if shows_nothing || !archive.may_be_final() && !self.expects_record(cluster, archive) {
            return Ok(());
        }
        self.wait(core, archive).boxed().await
    }

    /// Whether a change has to wait although the last record is not known to be final.
    fn expects_record(self, cluster: &ClusterView, archive: &ArchiveState) -> bool {
        // While the archive fails, a write to a cluster that is ending would be acknowledged and then lost.
        let is_ending = || {
            cluster.process.drain_state().phase.is_saving() && !cluster.has_other_staying_member()
        };
        // A voter may hold no partition, and so learn of the stop only from the metadata.
        let is_stopping = || {
            let stop = &cluster.state().stop;
            (stop.is_active() || stop.number > archive.signal.number())
                && cluster.metadata.group().votes()
        };
        match self.subject {
            Subject::Read => false,
            Subject::Write => is_ending(),
            Subject::Settings => is_ending() || is_stopping(),
        }
    }

    async fn wait(self, core: &Core, archive: &ArchiveState) -> Result<()> {
        if self.subject == Subject::Settings {
            archive.signal.count_change();
        }
        // Ends before the caller gives up, so that it gets the cause.
        let limit = self.timeout.saturating_sub(self.began.elapsed());
        let expects_record = || self.expects_record(&core.cluster, archive);
        let confirmed = archive.confirm(&*core.env.clock, expects_record);
        tokio::time::timeout(limit - limit / 10, confirmed).await.map_err(|_| {
            let awaited = match self.subject {
                Subject::Read => "that no other cluster has taken over",
                Subject::Write | Subject::Settings => "the write",
            };
            let message = format!(
                "the cluster is stopping or has just restarted, and its archive has not confirmed {awaited}; see `distkv health`"
            );
            Error::new(Kind::Timeout, message)
        })
    }
}

/// A member without the archive takes no part in a stop, unless it was unreachable when that began. It cannot wait for a record.
fn refuse_in_stop(core: &Core) -> Result<()> {
    let logged = core.host.signal.number();
    // If no member has the archive any more, only the metadata learns of the cancellation.
    if is_stopping(logged) && core.cluster.state().stop.number <= logged {
        let message = "the cluster is stopping, and this member has no archive; give all members the same setting";
        return Err(Error::new(Kind::Timeout, message));
    }
    Ok(())
}

/// Whether it scans an empty range. The archive's writer does so to find the leaders, and must not wait for itself.
fn finds_leader(operation: Option<&execute::Operation>) -> bool {
    matches!(operation, Some(execute::Operation::Scan(scan)) if scan.end.as_ref().is_some_and(|end| end.is_empty()))
}

/// Whether another member proposes a change that the archive must have. That member does not wait for the archive itself.
fn changes_settings(request: &request::Body) -> bool {
    let request::Body::Propose(propose) = request else { return false };
    Change::decode(&propose.command).is_ok_and(|change| change.is_backed_up())
}
