//! What a member knows of its archive: the lag, the last failure, and whether writes must wait for it.
//!
//! Invariant: while the archive's last record may be final, this node acknowledges a write only once the archive has it.
//! So a final record has every acknowledged write, however the process ends after it.

use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use crate::rpc::{convert, message};
use crate::types::config::{Bucket, NodeOptions};
use crate::types::{Error, Kind, Result};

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
    pub(crate) progress: watch::Sender<Progress>,
}

/// Shared by the drain, the requests and the writer.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Progress {
    /// The node is the last member, and is stopping.
    pub(crate) wants_final: bool,
    /// The last record may be final, and is known to be.
    pub(crate) may_be_final: bool,
    pub(crate) is_final: bool,
    /// The writes that have waited, and how many of them the archive has.
    pub(crate) waiting: u64,
    pub(crate) archived: u64,
    /// Another cluster has taken over, and this node has no data: it is to start again as a new one.
    pub(crate) is_obsolete: bool,
}

impl Progress {
    /// Whether writes wait for the archive. No node may join meanwhile, because it would not wait.
    pub(crate) fn is_synchronous(&self) -> bool {
        self.wants_final || self.may_be_final
    }
}

impl ArchiveState {
    /// `None` without an archive.
    pub(crate) fn new(options: &NodeOptions) -> Option<ArchiveState> {
        let location = options.archive.location.as_deref()?;
        let normalized =
            |dir: &Path| dir.components().collect::<std::path::PathBuf>().display().to_string();
        let shown = Bucket::parse(location)
            .ok()
            .flatten()
            .map_or_else(|| normalized(location), |it| it.to_string());
        Some(ArchiveState {
            id: xxh3_64(shown.as_bytes()),
            interval: options.archive.interval,
            lag: Mutex::default(),
            failure: Mutex::default(),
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

    /// Returns when a write that has been applied may be acknowledged.
    pub(crate) async fn acknowledge(&self, timeout: Duration) -> Result<()> {
        if !self.get().is_synchronous() {
            return Ok(());
        }
        let (mut progress, mut turn) = (self.progress.subscribe(), 0);
        self.update(|it| {
            it.waiting += 1;
            turn = it.waiting;
        });
        // Ends before the caller gives up, so that it gets the cause.
        let archived = progress.wait_for(|it| it.archived >= turn || !it.is_synchronous());
        tokio::time::timeout(timeout - timeout / 10, archived).await.map(drop).map_err(|_| {
            let message = "the last member is stopping or has just restarted, and its archive has not confirmed the write; see `distkv health`";
            Error::new(Kind::Timeout, message)
        })
    }

    /// Records that the archive had every write that was acknowledged `lag` before an instant.
    pub(crate) fn set_lag(&self, at: Instant, lag: Duration) {
        let mut known = self.lag.lock();
        let current = |(at, lag): (Instant, Duration)| lag.saturating_add(at.elapsed());
        if known.is_none_or(|known| current((at, lag)) < current(known)) {
            *known = Some((at, lag));
        }
    }

    /// Takes the lag from the reply to a ping. Counting from when that was `sent` can only overstate it.
    pub(crate) fn learn(&self, sent: Instant, theirs: Option<&message::ArchiveStatus>) {
        if let Some(lag_ms) = theirs.filter(|it| it.id == self.id).and_then(|it| it.lag_ms) {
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
        let failure = error
            .map(|it| (it.to_string().chars().take(FAILURE_CHARS).collect(), !passes(it.kind())));
        let lasts = failure.as_ref().map(|it| it.1);
        std::mem::replace(&mut *self.failure.lock(), failure).map(|it| it.1) != lasts
    }

    pub(crate) fn status(&self) -> message::ArchiveStatus {
        let (failure, lasting) = self.failure.lock().clone().unwrap_or_default();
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
        let mut options = NodeOptions::default();
        options.archive.location = Some("s3://bucket/shop".into());
        ArchiveState::new(&options).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_lag_keeps_growing_while_members_tell_each_other_of_it() {
        let (one, other, second) = (state(), state(), Duration::from_secs(1));
        one.set_lag(Instant::now(), Duration::ZERO);
        for (from, to) in [(&one, &other), (&other, &one)].repeat(5) {
            let (sent, status) = (Instant::now(), from.status());
            tokio::time::advance(second).await;
            to.learn(sent, Some(&status));
        }
        assert_eq!([one, other].map(|it| it.lag().unwrap().as_secs()), [10, 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_wait_for_the_archive_until_a_final_record_is_superseded() {
        let (state, timeout) = (state(), Duration::from_secs(5));
        state.acknowledge(timeout).now_or_never().unwrap().unwrap();
        state.update(|it| it.may_be_final = true);
        assert_eq!(state.acknowledge(timeout).await.unwrap_err().kind(), Kind::Timeout);
        let [mut first, mut second] = [(); 2].map(|()| state.acknowledge(timeout).boxed());
        assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
        state.update(|it| it.archived = 2);
        assert!(first.await.is_ok() && (&mut second).now_or_never().is_none());
        state.update(|it| it.may_be_final = false);
        second.await.unwrap();
    }
}
