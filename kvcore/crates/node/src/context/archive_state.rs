//! What a member knows of its archive: the lag, the last failure, and whether replies must wait for it.
//!
//! Invariant: while the archive's last record may be final, this node replies only once the archive has all that the node has
//! applied. So a final record has every acknowledged write, however the processes end after it. A reply then also needs a
//! lease, because a successor may take over at any time.

use std::path::Path;
use std::time::Duration;

use kvcore_rpc::{convert, message};
use kvcore_state::metadata::is_stopping;
use kvcore_state::partition::StopSignal;
use kvcore_types::config::{Bucket, NodeConfig};
use kvcore_types::{Bug, Clock, Error, Kind, injected};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// The maximum length of a failure in a report.
const FAILURE_CHARS: usize = 600;

pub(crate) struct ArchiveState {
    /// Tells whether two members have the same archive.
    pub(crate) id: u64,
    interval: Duration,
    /// The lag at an instant.
    lag: Mutex<Option<(Instant, Duration)>>,
    /// With whether it lasts until an operator acts.
    failure: Mutex<Option<(String, bool)>>,
    /// Why old objects are not deleted, although the archive is up to date.
    retention_failure: Mutex<Option<String>>,
    /// On the writer.
    upload: Mutex<UploadTimes>,
    pub(crate) signal: StopSignal,
    pub(crate) progress: watch::Sender<Progress>,
}

#[derive(Clone, Copy, Default)]
struct UploadTimes {
    /// How long a round takes under the present load, and how long the one in progress still needs.
    usual: Duration,
    left: Duration,
}

/// Shared by the drain, the requests and the archive's tasks.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Progress {
    /// The highest number of a stop that this node has seen in a record.
    pub(crate) recorded_stop: u64,
    pub(crate) lone_stop: LoneStop,
    /// The count of changes that replies wait for, and the count that the archive is known to have.
    pub(crate) wanted_changes: u64,
    pub(crate) archived_changes: u64,
    /// On the writer: the requests for a round, the last of them that needs a new record, and the last that has been served.
    pub(crate) waiting: u64,
    pub(crate) forced: u64,
    pub(crate) archived: u64,
    /// The boot time until which no successor serves.
    pub(crate) lease_end: Duration,
    /// The cluster has ended, and nobody needs this node's data: it is to start again as a new one.
    pub(crate) is_obsolete: bool,
}

/// The last record of a last member below feature level 19.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum LoneStop {
    #[default]
    None,
    MayBeFinal,
    Final,
}

impl ArchiveState {
    /// `None` without an archive.
    pub(crate) fn id_of(options: &NodeConfig) -> Option<u64> {
        let location = options.archive.location.as_deref()?;
        let normalized =
            |dir: &Path| dir.components().collect::<std::path::PathBuf>().display().to_string();
        let shown = Bucket::parse(location)
            .ok()
            .flatten()
            .map_or_else(|| normalized(location), |bucket| bucket.to_string());
        Some(xxh3_64(shown.as_bytes()))
    }

    /// `None` without an archive.
    pub(crate) fn new(options: &NodeConfig) -> Option<ArchiveState> {
        Some(ArchiveState {
            id: ArchiveState::id_of(options)?,
            interval: options.archive.interval,
            lag: Mutex::default(),
            failure: Mutex::default(),
            retention_failure: Mutex::default(),
            upload: Mutex::default(),
            signal: StopSignal::default(),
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

    /// Whether the archive's last record may be final.
    pub(crate) fn may_be_final(&self) -> bool {
        self.may_be_final_at(&self.progress.borrow())
    }

    fn may_be_final_at(&self, progress: &Progress) -> bool {
        is_stopping(self.signal.number()) || progress.lone_stop != LoneStop::None
    }

    /// Whether no successor can be serving at this boot time.
    pub(crate) fn may_serve(&self, now: Duration) -> bool {
        self.may_serve_at(&self.get(), now)
    }

    fn may_serve_at(&self, progress: &Progress, now: Duration) -> bool {
        !self.may_be_final_at(progress) || now < progress.lease_end || injected(Bug::UnleasedRead)
    }

    /// Records the number of the stop in a record of this cluster.
    pub(crate) fn note_stop(&self, number: u64) {
        // A node whose replicas have moved away would never learn of the cancellation from them.
        if !is_stopping(number) {
            self.signal.raise(number);
        }
        self.update(|progress| progress.recorded_stop = progress.recorded_stop.max(number));
    }

    /// Returns when what this node has applied may be shown: no successor has written since, and none will lack it. The
    /// archive must also have it while `expects_record`.
    pub(crate) async fn confirm(&self, clock: &dyn Clock, expects_record: impl Fn() -> bool) {
        let needed = if injected(Bug::UnarchivedWrite) { 0 } else { self.signal.changes() };
        self.update(|progress| progress.wanted_changes = progress.wanted_changes.max(needed));
        let mut progress = self.progress.subscribe();
        loop {
            let now = *progress.borrow_and_update();
            let needs_record = || self.may_be_final_at(&now) || expects_record();
            if (now.archived_changes >= needed || !needs_record())
                && self.may_serve_at(&now, clock.monotonic())
            {
                return;
            }
            // The sender lives as long as `self`.
            drop(progress.changed().await);
        }
    }

    /// On the writer: asks for a round. The archive has all that is committed now once `archived` reaches the result.
    pub(crate) fn request_round(&self) -> u64 {
        let mut turn = 0;
        self.update(|progress| {
            progress.waiting += 1;
            turn = progress.waiting;
        });
        turn
    }

    /// On the writer: waits for a new record that has all that is committed now. Returns the number of its stop.
    pub(crate) async fn request_record(&self) -> u64 {
        let mut turn = 0;
        self.update(|progress| {
            progress.waiting += 1;
            progress.forced = progress.waiting;
            turn = progress.waiting;
        });
        drop(self.progress.subscribe().wait_for(|progress| progress.archived >= turn).await);
        self.get().recorded_stop
    }

    /// How long a record would take if it were needed now. Only the writer knows.
    pub(crate) fn upload_time(&self) -> Duration {
        let UploadTimes { usual, left } = *self.upload.lock();
        usual.saturating_add(left)
    }

    pub(crate) fn set_usual_upload(&self, time: Duration) {
        *self.upload.lock() = UploadTimes { usual: time, left: Duration::ZERO };
    }

    pub(crate) fn set_upload_left(&self, time: Duration) {
        self.upload.lock().left = time;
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
            upload_ms: convert::millis(self.upload_time()),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::BoxFuture;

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
    async fn during_a_stop_a_reply_needs_the_lease_and_a_record_of_the_changes_before_it() {
        let state = state();
        let clock = kvcore_types::clock::frozen::environment().clock;
        let reply = || state.confirm(&*clock, || false).boxed();
        let is_sent = |reply: &mut BoxFuture<'_, ()>| reply.now_or_never().is_some();
        assert!(is_sent(&mut reply()));

        state.signal.raise(1);
        let mut unleased = reply();
        assert!(!is_sent(&mut unleased));
        state.update(|progress| progress.lease_end = Duration::from_secs(1));
        assert!(is_sent(&mut unleased));

        let [mut first, mut second] = [(); 2].map(|()| {
            state.signal.count_change();
            let mut write = reply();
            assert!(!is_sent(&mut write));
            write
        });
        assert_eq!(state.get().wanted_changes, 2);
        state.update(|progress| progress.archived_changes = 1);
        assert!(is_sent(&mut first) && !is_sent(&mut second));
        state.note_stop(2);
        assert!(is_sent(&mut second));
        assert!(!is_sent(&mut state.confirm(&*clock, || true).boxed()));
    }
}
