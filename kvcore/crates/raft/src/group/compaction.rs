//! Log compaction: decides how much of a group's log to purge. Only entries whose effects the
//! engine has persisted are purged.

use kvcore_runtime::blocking;
use kvcore_types::Result;
use openraft::async_runtime::watch::WatchReceiver;

use super::Group;
use crate::storage::applied;
use crate::storage::log_store::Weight;

impl Group {
    /// The size of the replica's log.
    pub fn weight(&self) -> Weight {
        self.log.weight()
    }

    /// Compacts the log to about `keep_bytes`. Cheap if there is nothing to purge.
    ///
    /// Keeps entries that the engine has not persisted, that follow a snapshot in flight, or that a live
    /// follower lacks (but see [`Group::drop_lagging_followers`]). Entries past openraft's last snapshot need a second call.
    ///
    /// # Errors
    /// `Corruption`, or the engine's; `Internal` if the replica has stopped.
    pub async fn compact_log(&self, keep_bytes: u64) -> Result<()> {
        let unusable = self.log.unreadable().max(self.unpurged_cutoff());
        self.purge(self.log.purgeable(keep_bytes).max(unusable)).await
    }

    /// On a leader, recomputes the index that all members have, which appends then carry. The cost grows with
    /// the member count, so it is not done per append.
    pub fn update_common_index(&self) {
        self.progress.update_common_index();
    }

    /// As [`compact_log`](Group::compact_log), but keeps whatever some replica of the group still lacks.
    ///
    /// # Errors
    /// As [`compact_log`](Group::compact_log).
    pub async fn compact_common_prefix(&self, keep_bytes: u64) -> Result<()> {
        let common = self.progress.common_index();
        self.purge(self.log.purgeable(keep_bytes).map(|upto| upto.min(common))).await
    }

    async fn purge(&self, upto: Option<u64>) -> Result<()> {
        let (known, purged) = {
            let metrics = self.metrics.borrow_watched();
            (metrics.snapshot.map(|id| id.index), metrics.purged.map(|id| id.index))
        };
        let Some(mut upto) = upto.filter(|upto| purged.is_none_or(|purged| purged < *upto)) else {
            return Ok(());
        };
        let engine = self.engine.clone();
        let group = self.tag.group;
        let persisted = blocking(move || applied::persisted(engine.as_ref(), group)).await;
        let persisted = persisted.inspect_err(|error| self.fault.record(error))?;
        let Some(persisted) = persisted.position else { return Ok(()) };
        upto = upto.min(persisted.index);
        if let Some(pinned) = self.pins.lowest() {
            upto = upto.min(pinned);
        }

        if let Some(min_matched) = self.progress.min_live_match(&self.pins) {
            upto = upto.min(min_matched);
        }
        if purged.is_some_and(|purged| purged >= upto) {
            return Ok(());
        }
        let compacted = async {
            let trigger = self.raft.trigger();
            // openraft purges only up to its last snapshot. Building one copies nothing: it names the persisted position.
            if known.is_none_or(|known| known < upto) {
                trigger.snapshot().await?;
            }
            match known.map(|known| known.min(upto)).filter(|upto| Some(*upto) > purged) {
                Some(upto) => trigger.purge_log(upto).await,
                None => Ok(()),
            }
        };
        compacted.await.map_err(|fatal| self.stopped(fatal))
    }

    /// Whether the log has entries that are unreadable or no longer replicated. The next [`compact_log`](Group::compact_log)
    /// purges those that the engine has persisted, regardless of `keep_bytes`.
    pub fn has_purgeable_entries(&self) -> bool {
        self.log.unreadable().is_some() || self.unpurged_cutoff().is_some()
    }

    /// The last entry that is no longer replicated but not yet purged. Until the purge, a follower that lacks
    /// it gets neither the entry nor a snapshot.
    fn unpurged_cutoff(&self) -> Option<u64> {
        let purged = self.metrics.borrow_watched().purged.map(|id| id.index);
        let upto = self.progress.cutoff();
        let upto = upto.map(|upto| self.pins.lowest().map_or(upto, |pinned| upto.min(pinned)));
        upto.filter(|upto| purged.is_none_or(|purged| purged < *upto))
    }

    /// Stops retaining entries for followers that lag by more than about `keep_bytes`; they get a snapshot
    /// instead. Returns whether there was one.
    pub fn drop_lagging_followers(&self, keep_bytes: u64) -> bool {
        let Some(upto) = self.log.purgeable(keep_bytes) else { return false };
        let upto = self.pins.lowest().map_or(upto, |pinned| upto.min(pinned));
        let lagging =
            self.progress.min_live_match(&self.pins).is_some_and(|min_matched| min_matched < upto);
        if lagging {
            tracing::info!(group = %self.tag.group, upto, "a replica that falls behind will get a snapshot");
            self.progress.set_cutoff(upto);
        }
        lagging
    }
}
