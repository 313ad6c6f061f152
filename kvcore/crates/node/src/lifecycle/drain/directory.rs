//! Takes requests for a drain from the data directory, and reports the status there.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kvcore_runtime::{Restarts, spawn_blocking};
use kvcore_types::Result;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::control::Drain;
use crate::storage::drain_file::{DrainFile, DrainReport};

/// The poll interval during a drain, and otherwise.
const PERIOD: Duration = Duration::from_millis(50);
const IDLE_PERIOD: Duration = Duration::from_millis(250);
/// How long a drain outlasts its request. When one process of a shared store ends, another may be about to ask.
const CANCEL_DELAY: Duration = Duration::from_secs(1);

/// The node's side of the [`DrainFile`].
pub(crate) struct DirectoryRequests {
    file: DrainFile,
    drain: Arc<Drain>,
    /// The lasting request that was meant for an earlier run.
    outdated: u64,
    last_request: Option<Instant>,
    round: u64,
    written: Option<DrainReport>,
}

impl DirectoryRequests {
    /// Opens the file and reads the requests. A host of a `shared` store continues the drain of the one before. Blocks.
    ///
    /// # Errors
    /// As [`DrainFile::create`].
    pub(crate) fn open(dir: &Path, drain: Arc<Drain>, shared: bool) -> Result<Self> {
        let file = DrainFile::create(dir)?;
        let outdated = if shared { 0 } else { file.lasting_request() };
        let written = file.report().filter(|_| shared);
        let round = written.as_ref().map_or(0, |report| report.round);
        let mut requests = Self { file, drain, outdated, last_request: None, round, written };
        requests.exchange();
        Ok(requests)
    }

    /// Runs until `stopped` is set, and then writes the final status.
    pub(crate) fn run(
        self,
        stopped: watch::Receiver<bool>,
        restarts: &Restarts,
    ) -> BoxFuture<'static, ()> {
        let state = (Arc::new(Mutex::new(self)), stopped);
        restarts.supervise("drain_requests", state, |(requests, stopped)| {
            Box::pin(async {
                let mut period = PERIOD;
                let mut last = false;
                while !last {
                    last = tokio::time::timeout(period, stopped.wait_for(|is_stopped| *is_stopped))
                        .await
                        .is_ok();
                    let requests = requests.clone();
                    let requested = spawn_blocking(move || requests.lock().exchange()).await;
                    let requested = requested.unwrap_or_else(|interrupted| interrupted.resume());
                    period = if requested { PERIOD } else { IDLE_PERIOD };
                }
            })
        })
    }

    /// Returns whether a drain is requested.
    fn exchange(&mut self) -> bool {
        if self.file.is_request_held() || ![0, self.outdated].contains(&self.file.lasting_request())
        {
            self.last_request = Some(Instant::now());
            self.round = self.round.wrapping_add(1);
        }
        self.last_request.take_if(|seen| seen.elapsed() >= CANCEL_DELAY);
        let limit = self.drain.limit().unwrap_or_default();
        let left = self.written.as_ref().and_then(|report| report.left).unwrap_or(limit);
        self.drain.set_requested_in_directory(self.last_request.map(|_| left));
        let left = self.drain.time_left();
        let status = self.drain.status();
        let progress = self.drain.progress();
        let report = DrainReport { round: self.round, limit, left, status, progress };
        if self.written.as_ref() != Some(&report) {
            self.file.set_report(self.written.insert(report));
        }
        self.last_request.is_some()
    }
}
