//! The drain of the last member, which has the only copy of the data.
//!
//! It waits while another instance may take the data. Then, or when the time runs short, it writes a final record to the
//! archive and a backup to `backup_dir`. Only the archive makes the drain succeed, since nothing restores a backup by itself.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use itertools::Itertools;
use kvcore_types::{Error, Kind, NodeId};
use parking_lot::Mutex;

use super::absent::Absent;
use super::{Drain, LISTED, PERIOD, describe, has_successor, obstacle, time_to_move};
use crate::context::Core;
use crate::storage::drain_file::DrainStatus;

/// How often it looks for instances that have yet to start.
const LOOKUP_PERIOD: Duration = Duration::from_millis(500);
/// The time that is reserved for saving the data, besides that for its bytes.
const SAVE_TIME: Duration = Duration::from_secs(4);
/// The drain's result is reported this long before its callers give up.
const REPORT_TIME: Duration = Duration::from_millis(750);

const LAST: &str = "this ephemeral node is the last member, and has the only copy of the data";
const IN_USE: &str = "drained instances still use it";

/// The ephemeral nodes of this process. The last member does not wait for them, since they may close after it.
static IN_PROCESS: Mutex<Vec<Weak<NodeId>>> = Mutex::new(Vec::new());

/// Lists a node as one of this process while the result exists.
pub(super) fn register(node: NodeId) -> Arc<NodeId> {
    let node = Arc::new(node);
    // A forked child may have inherited it in a locked state.
    if let Some(mut nodes) = IN_PROCESS.try_lock_for(PERIOD) {
        nodes.retain(|other| other.strong_count() > 0);
        nodes.push(Arc::downgrade(&node));
    }
    node
}

/// The time that a drain keeps for the last member's copy of the data.
pub(super) fn time_to_save(core: &Core) -> Duration {
    let saves = core.cluster.process.backs_up || core.cluster.process.archive.is_some();
    if saves { SAVE_TIME + time_to_move(core) } else { Duration::ZERO }
}

/// Ends the final state of a node that is not the last member, or is no longer stopping.
pub(super) fn resume(core: &Core) {
    core.cluster.process.archive.iter().for_each(|archive| {
        archive.update(|progress| {
            progress.wants_final = false;
            progress.is_final = false;
        })
    });
}

/// Which backups one drain has asked for: one when nobody is left to wait for, and one at the close, for the writes since.
#[derive(Default)]
pub(super) struct LastMember {
    backed_up: bool,
    backed_up_closing: bool,
}

impl LastMember {
    /// Fails only when nobody uses the node, and nobody can be expected to take its data.
    pub(super) async fn advance(
        &mut self,
        core: &Core,
        absent: &Absent,
        drain: &Drain,
    ) -> DrainStatus {
        let cluster = &core.cluster;
        let mut watch = core.cluster.metadata.watch();
        let waiting = |what: &str| DrainStatus::Waiting(describe(core, &format!("{LAST}; {what}")));
        let local = IN_PROCESS.try_lock().map(|nodes| nodes.clone()).unwrap_or_default();
        let is_local =
            |node: &NodeId| local.iter().filter_map(Weak::upgrade).any(|local| *local == *node);
        let in_use =
            cluster.reachable().iter().any(|node| *node != cluster.node && !is_local(node));
        let left = drain.time_left().unwrap_or_default();
        let is_finishing =
            cluster.process.archive.as_ref().is_some_and(|archive| archive.get().wants_final);
        if (is_finishing || left <= time_to_save(core))
            && let Some(status) = self.save(core)
        {
            return if status == DrainStatus::Drained && in_use && left > REPORT_TIME {
                waiting(IN_USE)
            } else {
                status
            };
        }
        if absent.silent().next().is_some() {
            return waiting(&obstacle(cluster, absent));
        }
        if in_use {
            return waiting(IN_USE);
        }
        let lookup = async {
            let expected = absent.yet_to_start(cluster, &core.options).await;
            let (status, pause) = match expected.iter().take(LISTED).join(", ").as_str() {
                "" => self.save(core).map_or_else(
                    || (self.failure(core), LOOKUP_PERIOD),
                    |outcome| (outcome, Duration::ZERO),
                ),
                addresses => {
                    (waiting(&format!("no instance has joined from {addresses}")), LOOKUP_PERIOD)
                }
            };
            drain.set_status(status);
            drop(tokio::time::timeout(pause, drain.requested()).await);
        };
        if drain.status() == DrainStatus::Serving {
            drain.set_status(waiting("it is looking for other instances"));
        }
        // A lookup that hangs must not use up the reserved time.
        let reserve = time_to_save(core);
        let short = left.checked_sub(reserve).filter(|_| !reserve.is_zero());
        tokio::select! {
            biased;
            _ = watch.wait_for(|state| has_successor(state, cluster.node)) => {}
            () = lookup => {}
            () = tokio::time::sleep(short.unwrap_or_default()), if short.is_some() => {}
        }
        drain.status()
    }

    /// Asks for the copies that are due. Returns `None` if there is no archive, and no backup is outstanding.
    fn save(&mut self, core: &Core) -> Option<DrainStatus> {
        let process = &core.cluster.process;
        let waiting = |what: &str| DrainStatus::Waiting(describe(core, &format!("{LAST}; {what}")));
        let closing = process.closing.load(Ordering::Relaxed);
        if core.cluster.process.backs_up && (!self.backed_up || closing && !self.backed_up_closing)
        {
            self.backed_up = true;
            self.backed_up_closing = closing;
            process.final_backups.ask();
        }
        process
            .archive
            .iter()
            .for_each(|archive| archive.update(|progress| progress.wants_final = true));
        let backup =
            process.final_backups.is_outstanding().then(|| waiting("it is taking a backup"));
        let Some(archive) = &process.archive else { return backup };
        let (failure, _) = archive.failure().unwrap_or_default();
        Some(match failure.as_str() {
            _ if archive.get().is_final => backup.unwrap_or(DrainStatus::Drained),
            "" => waiting(
                "it is writing the data to the archive; raise drain_timeout if that takes too long",
            ),
            cause => waiting(&format!("the archive fails: {cause}")),
        })
    }

    fn failure(&self, core: &Core) -> DrainStatus {
        let cause = match &core.cluster.state().backup.failure {
            _ if !self.backed_up => LAST.into(),
            Some(cause) => format!("{LAST}; its backup failed {cause}"),
            None => format!("{LAST}; it has taken a backup, which `distkv restore` brings back"),
        };
        DrainStatus::failed(&Error::new(Kind::Unavailable, describe(core, &cause)))
    }
}
