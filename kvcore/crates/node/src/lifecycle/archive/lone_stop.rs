//! The stop of a cluster below feature level 19, whose logs cannot record one.
//!
//! Only the last member can then promise that a record is final. A file in its directory carries the promise across a restart,
//! and no other member joins or gets a replica until a later record has withdrawn it.

use kvcore_runtime::blocking;
use kvcore_types::{Result, level};

use super::Member;
use crate::context::{Core, LoneStop, Phase};
use crate::storage::directory;

/// Makes replies wait for the archive if an earlier run may have left a final record. Call it before the node serves.
pub(super) async fn resume(core: &Core) -> Result<()> {
    let storage = core.disk.storage.clone();
    if let Some(state) = &core.cluster.process.archive
        && blocking(move || storage.directory().map_or(Ok(false), directory::is_marked_final))
            .await?
    {
        state.update(|progress| progress.lone_stop = LoneStop::MayBeFinal);
    }
    Ok(())
}

impl Member<'_> {
    /// Whether the node wants a final record. After a restart it does until its drain turns out not to continue, as that does
    /// on the next host of a shared store.
    pub(super) fn wants_lone_stop(&self, known: LoneStop) -> bool {
        let cluster = &self.core.cluster;
        let phase = cluster.process.drain_state().phase;
        cluster.state().level < level::STOPS
            && (phase.is_saving() || phase == Phase::Cancelling && known != LoneStop::None)
    }

    /// Durably records whether the archive's last record may be final: before one is written, and after another follows it.
    pub(super) async fn set_may_be_final(&self, may_be_final: bool) -> Result<()> {
        let next = if may_be_final { LoneStop::MayBeFinal } else { LoneStop::None };
        if (self.state.get().lone_stop != LoneStop::None) == may_be_final {
            return Ok(());
        }
        let storage = self.core.disk.storage.clone();
        blocking(move || {
            storage.directory().map_or(Ok(()), |dir| directory::mark_final(dir, may_be_final))
        })
        .await?;
        self.state.update(|progress| progress.lone_stop = next);
        Ok(())
    }

    /// Records that the last record is final, unless the drain has been cancelled meanwhile.
    pub(super) fn confirm_lone_stop(&self) {
        self.state.update(|progress| {
            if self.wants_lone_stop(progress.lone_stop) {
                progress.lone_stop = LoneStop::Final;
            }
        });
    }
}
