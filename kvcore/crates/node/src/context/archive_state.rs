//! What a member knows of its archive: the lag, the last failure, and whether writes must wait for it.
//!
//! Invariant: while the archive's last record may be final, this node acknowledges a write only once the archive has it.
//! So a final record has every acknowledged write, however the process ends after it. Any other reply then needs a lease,
//! because a successor may take over at any time.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvcore_rpc::{convert, message};
use kvcore_types::config::{Bucket, NodeConfig};
use kvcore_types::{Bug, Clock, Error, Kind, Result, injected};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// The maximum length of a failure in a report.
const FAILURE_CHARS: usize = 600;

pub(crate) struct ArchiveState {
    /// Tells whether two members have the same archive.
    id: u64,
    interval: Duration,
    /// The lag at an instant.
    lag: Mutex<Option<(Instant, Duration)>>,
    /// With whether it lasts until an operator acts.
    failure: Mutex<Option<(String, bool)>>,
    /// Why old objects are not deleted, although the archive is up to date.
    retention_failure: Mutex<Option<String>>,
    /// The writes that may be applied already, and have yet to ask for a round.
    running_writes: AtomicU64,
    pub(crate) progress: watch::Sender<Progress>,
}

/// Shared by the drain, the requests and the writer.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Progress {
    /// The node is the last member, and is stopping.
    pub(crate) wants_final: bool,
    /// The last record may be final, and is known to be.
    pub(crate) may_be_final: bool,
    pub(crate) is_final: bool,
    /// The writes that have waited, and how many of them the archive has.
    pub(crate) waiting: u64,
    pub(crate) archived: u64,
    /// The boot time until which no successor serves.
    pub(crate) lease_end: Duration,
    /// The cluster has ended, and nobody needs this node's data: it is to start again as a new one.
    pub(crate) is_obsolete: bool,
}

impl Progress {
    /// Whether writes wait for the archive. No node may join meanwhile, because it would not wait.
    pub(crate) fn is_synchronous(&self) -> bool {
        self.wants_final || self.may_be_final
    }

    /// Whether no successor can be serving at this boot time.
    pub(crate) fn may_serve(&self, now: Duration) -> bool {
        !self.may_be_final || now < self.lease_end || injected(Bug::UnleasedRead)
    }
}

impl ArchiveState {
    /// `None` without an archive.
    pub(crate) fn new(options: &NodeConfig) -> Option<ArchiveState> {
        let location = options.archive.location.as_deref()?;
        let normalized =
            |dir: &Path| dir.components().collect::<std::path::PathBuf>().display().to_string();
        let shown = Bucket::parse(location)
            .ok()
            .flatten()
            .map_or_else(|| normalized(location), |bucket| bucket.to_string());
        Some(ArchiveState {
            id: xxh3_64(shown.as_bytes()),
            interval: options.archive.interval,
            lag: Mutex::default(),
            failure: Mutex::default(),
            retention_failure: Mutex::default(),
            running_writes: AtomicU64::default(),
            progress: watch::Sender::default(),
        })
    }

    pub(crate) fn get(&self) -> Progress {
        *self.progress.borrow()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Progress)) {
        self.progress.send_if_modified(|progress| {
            let before = *progress;
            change(progress);
            *progress != before
        });
    }

    /// Records that a write begins, which a read may see at any time.
    pub(crate) fn begin_write(&self) {
        self.running_writes.fetch_add(1, Ordering::SeqCst);
    }

    /// Records its end, whatever the outcome. Returns the round that has it, if writes wait for the archive.
    pub(crate) fn end_write(&self) -> Option<u64> {
        let turn = self.round_for_write();
        self.running_writes.fetch_sub(1, Ordering::SeqCst);
        turn
    }

    /// As [`end_write`](ArchiveState::end_write), for a write whose beginning was not recorded.
    pub(crate) fn round_for_write(&self) -> Option<u64> {
        self.get().is_synchronous().then(|| self.request_round())
    }

    /// Returns when the write of that round may be acknowledged.
    pub(crate) async fn acknowledge(&self, turn: u64, timeout: Duration) -> Result<()> {
        if injected(Bug::UnarchivedWrite) {
            return Ok(());
        }
        let is_archived = |now: &Progress| now.archived >= turn || !now.is_synchronous();
        self.wait(timeout, "the write", is_archived).await
    }

    /// Returns when what has been read may be shown: no successor has written since, and none will lack it.
    pub(crate) async fn confirm_read(&self, clock: &dyn Clock, timeout: Duration) -> Result<()> {
        if !self.get().may_be_final {
            return Ok(());
        }
        let turn = match self.running_writes.load(Ordering::SeqCst) {
            0 => self.get().waiting,
            _ => self.request_round(),
        };
        let is_confirmed = |now: &Progress| {
            !now.may_be_final || now.archived >= turn && now.may_serve(clock.monotonic())
        };
        self.wait(timeout, "that no other cluster has taken over", is_confirmed).await
    }

    /// Asks for a round of the writer. The archive has all that is applied now once `archived` reaches the result.
    pub(crate) fn request_round(&self) -> u64 {
        let mut turn = 0;
        self.update(|progress| {
            progress.waiting += 1;
            turn = progress.waiting;
        });
        turn
    }

    async fn wait(
        &self,
        timeout: Duration,
        subject: &str,
        is_done: impl FnMut(&Progress) -> bool,
    ) -> Result<()> {
        let mut progress = self.progress.subscribe();
        // Ends before the caller gives up, so that it gets the cause.
        let limit = timeout - timeout / 10;
        tokio::time::timeout(limit, progress.wait_for(is_done)).await.map(drop).map_err(|_| {
            let message = format!(
                "the last member is stopping or has just restarted, and its archive has not confirmed {subject}; see `distkv health`"
            );
            Error::new(Kind::Timeout, message)
        })
    }

    /// Records that the archive had every write that was acknowledged `lag` before an instant. Do not derive that from the time in
    /// a record: it is of another node's wall clock, so the lag could be too low.
    pub(crate) fn set_lag(&self, at: Instant, lag: Duration) {
        let mut known = self.lag.lock();
        let current = |(at, lag): (Instant, Duration)| lag.saturating_add(at.elapsed());
        if known.is_none_or(|known| current((at, lag)) < current(known)) {
            *known = Some((at, lag));
        }
    }

    /// Takes the lag from the reply to a ping. Counting from when that was `sent` can only overstate it.
    pub(crate) fn learn(&self, sent: Instant, theirs: Option<&message::ArchiveStatus>) {
        if let Some(lag_ms) =
            theirs.filter(|status| status.id == self.id).and_then(|status| status.lag_ms)
        {
            self.set_lag(sent, Duration::from_millis(lag_ms));
        }
    }

    /// `None` until the archive is known to have a state of this cluster.
    pub(crate) fn lag(&self) -> Option<Duration> {
        self.lag.lock().map(|(at, lag)| lag.saturating_add(at.elapsed()))
    }

    /// Records the result of the last access. Returns whether it is another than before.
    pub(crate) fn set_failure(&self, error: Option<&Error>) -> bool {
        let passes = |kind| {
            matches!(kind, Kind::Unavailable | Kind::Timeout | Kind::Overloaded | Kind::Conflict)
        };
        let failure = error.map(|error| {
            (error.to_string().chars().take(FAILURE_CHARS).collect(), !passes(error.kind()))
        });
        let lasts = failure.as_ref().map(|failure| failure.1);
        std::mem::replace(&mut *self.failure.lock(), failure).map(|failure| failure.1) != lasts
    }

    /// The failure of the last access, with whether it lasts until an operator acts.
    pub(crate) fn failure(&self) -> Option<(String, bool)> {
        self.failure.lock().clone()
    }

    /// Records why the last deletion of old objects has failed.
    pub(crate) fn set_retention_failure(&self, cause: Option<&str>) {
        *self.retention_failure.lock() =
            cause.map(|text| text.chars().take(FAILURE_CHARS).collect());
    }

    pub(crate) fn status(&self) -> message::ArchiveStatus {
        let retention = self.retention_failure.lock().clone().map(|cause| (cause, true));
        let (failure, lasting) = self.failure().or(retention).unwrap_or_default();
        let lag_ms = self.lag().map(|lag| convert::millis(lag).saturating_add(1));
        message::ArchiveStatus {
            id: self.id,
            lag_ms,
            failure,
            lasting,
            interval_ms: convert::millis(self.interval),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn state() -> ArchiveState {
        let mut options = NodeConfig::default();
        options.archive.location = Some("s3://bucket/shop".into());
        ArchiveState::new(&options).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_lag_keeps_growing_while_members_tell_each_other_of_it() {
        let one = state();
        let other = state();
        let second = Duration::from_secs(1);
        one.set_lag(Instant::now(), Duration::ZERO);
        for (from, to) in [(&one, &other), (&other, &one)].repeat(5) {
            let sent = Instant::now();
            let status = from.status();
            tokio::time::advance(second).await;
            to.learn(sent, Some(&status));
        }
        assert_eq!([one, other].map(|state| state.lag().unwrap().as_secs()), [10, 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_wait_for_the_archive_until_a_final_record_is_superseded() {
        let state = state();
        let timeout = Duration::from_secs(5);
        let write = || {
            state.begin_write();
            state.end_write()
        };
        assert_eq!(write(), None);
        let acknowledge = || state.acknowledge(write().unwrap(), timeout).boxed();
        state.update(|progress| progress.may_be_final = true);
        assert_eq!(acknowledge().await.unwrap_err().kind(), Kind::Timeout);
        let [mut first, mut second] = [(); 2].map(|()| acknowledge());
        assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
        state.update(|progress| progress.archived = 2);
        assert!(first.await.is_ok() && (&mut second).now_or_never().is_none());
        state.update(|progress| progress.may_be_final = false);
        second.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_final_record_reads_need_the_lease_and_the_writes_before_them() {
        let state = state();
        let clock = kvcore_types::clock::frozen::environment().clock;
        let read = || state.confirm_read(&*clock, Duration::from_secs(5)).boxed();
        read().now_or_never().unwrap().unwrap();

        state.update(|progress| progress.may_be_final = true);
        assert_eq!(read().await.unwrap_err().kind(), Kind::Timeout);
        state.update(|progress| progress.lease_end = Duration::from_secs(1));
        read().now_or_never().unwrap().unwrap();

        state.begin_write();
        let mut during = read();
        assert!((&mut during).now_or_never().is_none());
        let turn = state.end_write().unwrap();
        let mut after = read();
        assert!((&mut after).now_or_never().is_none());
        state.update(|progress| progress.archived = turn);
        during.await.unwrap();
        after.await.unwrap();
    }
}
