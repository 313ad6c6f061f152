//! Asks for a drain through the data directory. All calls block.
//!
//! Servers also stop single workers, to recycle or reload them. So each process of the service holds a lock until it is
//! told to stop, and one that is stopping asks for the drain only while nobody holds that lock.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kvcore_node::{DrainFile, DrainReport, DrainStatus, SharedUsers};
use kvcore_types::config::NodeConfig;
use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How often a caller without new reports checks that the directory has a node, and after how many checks it gives up.
/// A takeover leaves it without one for a moment.
const NODE_CHECK: Duration = Duration::from_secs(1);
const NODE_CHECKS: u32 = 3;
/// The node may have prepared the first new report before it saw the request.
const FRESH_ROUNDS: u32 = 2;
/// A process that starts after a lasting request ends it by running this long: only a part of the service has restarted.
const RESTARTED: Duration = Duration::from_secs(300);

/// One participant's part in the drain of a shared store.
pub(in crate::api) struct SharedDrain {
    dir: PathBuf,
    /// `None` unless the participant's own settings are ephemeral.
    pub(super) limit: Option<Duration>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    files: Option<Files>,
    /// It keeps the others' stop from draining. A forked child does not: a server may signal only the parent.
    running: bool,
    stopping: bool,
    /// It asks for the drain whatever the others do.
    requested: bool,
}

struct Files {
    drain: DrainFile,
    running: SharedUsers,
    users: Arc<SharedUsers>,
    /// The lasting request that the open has found, and when.
    found: Option<(u64, Instant)>,
}

impl SharedDrain {
    pub(in crate::api) fn new(options: &NodeConfig, inherited: bool) -> SharedDrain {
        SharedDrain {
            dir: options.data_dir.clone().unwrap_or_default(),
            limit: options.ephemeral.then(|| options.drain_limit()),
            state: Mutex::new(State { running: !inherited, ..State::default() }),
        }
    }

    /// Opens the files, before the participant counts as a user. The service's first process ends a lasting request.
    ///
    /// # Errors
    /// As [`DrainFile::create`].
    pub(in crate::api) fn open(&self, dir: &Path, users: Arc<SharedUsers>) -> Result<()> {
        if self.limit.is_some() {
            let drain = DrainFile::create(dir)?;
            if drain.lasting_request() != 0 && users.is_unused() {
                drain.set_lasting_request(0)?;
            }
            let running = SharedUsers::open_running(drain.dir())?;
            let found =
                Some((drain.lasting_request(), Instant::now())).filter(|request| request.0 != 0);
            self.state.lock().files = Some(Files { drain, running, users, found });
            self.update();
        }
        Ok(())
    }

    /// Records that this participant closes, so that the stop of the others need not wait for it.
    pub(in crate::api) fn begin_close(&self) {
        self.state.lock().running = false;
        self.update();
    }

    /// Releases the locks.
    pub(in crate::api) fn close(&self) {
        self.state.lock().files = None;
    }

    /// Updates the locks, and returns whether this participant asks for the drain. Call it regularly.
    pub(in crate::api) fn update(&self) -> bool {
        let state = &mut *self.state.lock();
        let Some(files) = &mut state.files else { return false };
        if let Some((found, _)) = files.found.take_if(|(_, at)| at.elapsed() >= RESTARTED)
            && state.running
            && found == files.drain.lasting_request()
        {
            drop(files.drain.set_lasting_request(0));
        }
        if state.running {
            files.running.enter()
        } else {
            files.running.exit()
        }
        let wanted = state.requested || (state.stopping && files.running.is_unused());
        files.drain.hold_request(wanted);
        wanted
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.state.lock().stopping
    }

    /// Records that this process is told to stop.
    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        state.running = false;
        state.stopping = true;
    }

    /// Asks for the drain until this participant closes. A command or script is about to, so its request lasts.
    pub(super) fn request(&self, limit: Duration) -> Result<Progress> {
        if self.limit.is_none() {
            return Progress::of_lasting_request(&self.dir);
        }
        self.state.lock().requested = true;
        self.update();
        self.progress(limit)
    }

    pub(super) fn progress(&self, limit: Duration) -> Result<Progress> {
        DrainFile::open(&self.dir).map(|file| Progress::new(file, limit))
    }

    /// Whether the node's last run has completed a drain.
    pub(in crate::api) fn is_drained(&self) -> bool {
        let report = self.state.lock().files.as_ref().and_then(|files| files.drain.report());
        report.is_some_and(|report| report.status == DrainStatus::Drained)
    }

    /// For a process that exits: whether it leaves an undrained node and no other process of the service.
    pub(super) fn abandons_node(&self) -> bool {
        let state = self.state.try_lock_for(NODE_CHECK);
        state.as_ref().and_then(|state| state.files.as_ref()).is_some_and(|files| {
            files.users.exit();
            files.users.is_unused() && !files.drain.is_drained()
        })
    }
}

/// Follows the reports of a directory's node.
pub(super) struct Progress {
    file: DrainFile,
    began: Instant,
    limit: Duration,
    report: Option<DrainReport>,
    rounds: u32,
    /// When the node was last seen or looked for, and how often in a row it was missing.
    checked: Instant,
    missing: u32,
}

impl Progress {
    fn new(file: DrainFile, limit: Duration) -> Progress {
        let began = Instant::now();
        let report = file.report();
        Progress { file, began, limit, report, rounds: 0, checked: began, missing: 0 }
    }

    pub(super) fn of_lasting_request(dir: &Path) -> Result<Progress> {
        let file = DrainFile::open(dir)?;
        file.set_lasting_request(file.lasting_request().wrapping_add(1).max(1))?;
        Ok(Progress::new(file, Duration::MAX))
    }

    /// How far the copying of replicas has come.
    pub(super) fn copied(&self) -> Option<&str> {
        self.report.as_ref()?.progress.as_deref()
    }

    /// The result, once there is one.
    pub(super) fn poll(&mut self) -> Option<Result<()>> {
        if let Some(report) = self.file.report() {
            if self.report.as_ref().is_none_or(|last| last.round != report.round) {
                self.rounds += 1;
                self.checked = Instant::now();
                self.missing = 0;
            }
            self.report = Some(report);
        }
        if self.checked.elapsed() >= NODE_CHECK {
            self.checked = Instant::now();
            self.missing = if self.file.has_node() { 0 } else { self.missing + 1 };
        }
        let (limit, status) = match &self.report {
            Some(report) => (report.limit, &report.status),
            None => (NodeConfig::default().drain_limit(), &DrainStatus::Serving),
        };
        if self.missing > 0 && status.is_drained() {
            return Some(Ok(()));
        }
        if self.missing >= NODE_CHECKS {
            let cause =
                "the node has ended without a drain; keep the directory, and start a node on it";
            let error = Error::new(Kind::Unavailable, cause);
            return Some(Err(error.with("data_dir", self.file.dir().display())));
        }
        let timed_out = self.began.elapsed() >= limit.min(self.limit);
        status.outcome(timed_out).filter(|_| timed_out || self.rounds >= FRESH_ROUNDS)
    }
}
