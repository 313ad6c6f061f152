//! Log compaction: decides how much of a group's log to purge. Only entries whose effects the
//! engine has persisted are purged.

use openraft::async_runtime::watch::WatchReceiver;

use super::Group;
use crate::raft::blocking::blocking;
use crate::raft::storage::applied;
use crate::raft::storage::log_store::Weight;
use crate::types::Result;

impl Group {
    /// What the replica's log takes.
    pub fn weight(&self) -> Weight {
        self.log.weight()
    }

    /// Has the log forget its oldest entries, so that those that stay weigh about that many bytes: only
    /// such as the engine has on disk, and none that a snapshot under way will need next. What openraft
    /// has to be told of first is forgotten the next time; what replicas that follow by the log still lack, when
    /// they have it, or are [given up](Group::outrun). Cheap if there is nothing to do.
    ///
    /// # Errors
    /// `Corruption`, or the engine's; `Internal` if the replica has stopped.
    pub async fn trim(&self, keep_bytes: u64) -> Result<()> {
        let needless = self.log.unreadable().max(self.given_up());
        self.forget(self.log.purgeable(keep_bytes).max(needless)).await
    }

    /// Has a leader look how far all members are, and say so with its appends. It takes longer the more members there
    /// are, so it is not done for each append.
    pub fn look_for_common(&self) {
        self.progress.look();
    }

    /// As [`trim`](Group::trim), but keeps whatever some replica of the group still lacks.
    ///
    /// # Errors
    /// As [`trim`](Group::trim).
    pub async fn trim_common(&self, keep_bytes: u64) -> Result<()> {
        let common = self.progress.common();
        self.forget(self.log.purgeable(keep_bytes).map(|upto| upto.min(common))).await
    }

    async fn forget(&self, upto: Option<u64>) -> Result<()> {
        let (known, purged) = {
            let metrics = self.metrics.borrow_watched();
            (metrics.snapshot.map(|id| id.index), metrics.purged.map(|id| id.index))
        };
        let Some(mut upto) = upto.filter(|upto| purged.is_none_or(|purged| purged < *upto)) else {
            return Ok(());
        };
        let (engine, group) = (self.engine.clone(), self.tag.group);
        let persisted = blocking(move || applied::persisted(engine.as_ref(), group)).await;
        let persisted = persisted.inspect_err(|error| self.fault.note(error))?;
        let Some(persisted) = persisted.position else { return Ok(()) };
        upto = upto.min(persisted.index);
        if let Some(pinned) = self.pins.lowest() {
            upto = upto.min(pinned);
        }

        if let Some(followed) = self.progress.followed(&self.pins) {
            upto = upto.min(followed);
        }
        if purged.is_some_and(|purged| purged >= upto) {
            return Ok(());
        }
        let trimmed = async {
            let trigger = self.raft.trigger();
            if known.is_none_or(|known| known < upto) {
                trigger.snapshot().await?;
            }
            match known.map(|known| known.min(upto)).filter(|upto| Some(*upto) > purged) {
                Some(upto) => trigger.purge_log(upto).await,
                None => Ok(()),
            }
        };
        trimmed.await.map_err(|fatal| self.stopped(fatal))
    }

    /// Whether the log holds entries that are good for nothing: they cannot be read, or are not sent any more. Those that the
    /// engine has on disk go with the next [`trim`](Group::trim), however much is to be kept.
    pub fn has_needless_entries(&self) -> bool {
        self.log.unreadable().is_some() || self.given_up().is_some()
    }

    /// The last entry that is not sent any more, while the log still has it: until it is forgotten, whoever lacks it gets
    /// neither the entry nor a snapshot.
    fn given_up(&self) -> Option<u64> {
        let purged = self.metrics.borrow_watched().purged.map(|id| id.index);
        let upto = self.progress.forgotten();
        let upto = upto.map(|upto| self.pins.lowest().map_or(upto, |pinned| upto.min(pinned)));
        upto.filter(|upto| purged.is_none_or(|purged| purged < *upto))
    }

    /// Has the log wait no longer for replicas that follow it more slowly than it grows, and lack more than its
    /// newest entries of about that many bytes: they get a snapshot. Whether there was one.
    pub fn outrun(&self, keep_bytes: u64) -> bool {
        let Some(upto) = self.log.purgeable(keep_bytes) else { return false };
        let upto = self.pins.lowest().map_or(upto, |pinned| upto.min(pinned));
        let outrun = self.progress.followed(&self.pins).is_some_and(|followed| followed < upto);
        if outrun {
            tracing::info!(group = %self.tag.group, upto, "a replica that falls behind will get a snapshot");
            self.progress.forget(upto);
        }
        outrun
    }
}
