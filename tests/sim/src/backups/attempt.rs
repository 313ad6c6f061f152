//! Runs one backup, and cancels or kills it.
//!
//! All thin clients share one runtime, which cannot be killed. A backup that is to be killed runs in the process of a node.

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use cluster::is_expected;
use kvcore::api::{
    BackupInfo, BackupOptions, Client, ClientOptions, Destination, Error, Kind, Progress,
};

use crate::clients::CALL_TIMEOUT;
use crate::machine::{self, HostId};
use crate::nodes::{NodeSlot, address};
use crate::scenario::wait_until;

/// How long a backup may take to complete or fail.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(60);

/// One backup to take.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The host of the node that the client connects to, or runs in.
    pub coordinator: HostId,
    /// The backup begins no earlier.
    pub start: Duration,
    /// The host whose disk gets the file; `None` for a stream.
    pub disk: Option<HostId>,
    /// How long after `start` it is cancelled.
    pub cancel_after: Option<Duration>,
}

#[derive(Debug)]
pub enum Outcome {
    Completed(BackupInfo),
    Failed(#[expect(dead_code, reason = "shown in violations")] Error),
    Cancelled,
    Killed,
}

impl Outcome {
    /// Its name in the summary.
    pub fn name(&self) -> &'static str {
        match self {
            Outcome::Completed(_) => "completed",
            Outcome::Failed(_) => "failed",
            Outcome::Cancelled => "cancelled",
            Outcome::Killed => "killed",
        }
    }
}

/// The result of an attempt.
pub struct AttemptResult {
    pub outcome: Outcome,
    /// Whether the last progress report had all partitions.
    pub copied: bool,
    /// The contents of the stream, or of the file under its final name.
    pub output: Option<Vec<u8>>,
    pub to_file: bool,
}

/// State shared with the threads of a backup. Never lock it while blocking: the thread may be killed there.
#[derive(Clone, Default)]
struct Report(Arc<Mutex<ReportState>>);

#[derive(Default)]
struct ReportState {
    result: Option<Result<BackupInfo, Error>>,
    copied: bool,
    stream: Vec<u8>,
}

impl Write for Report {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Attempt {
    /// Runs the backup in a thin client until it ends.
    pub fn run(&self) -> Result<AttemptResult, String> {
        let part = self.disk.map(|host| format!("{}.part", path(host)));
        let has_part = || part.as_ref().is_some_and(|part| Path::new(part).exists());
        let report = Report::default();
        let had_part = has_part();
        let options = ClientOptions {
            timeout: CALL_TIMEOUT,
            connect_timeout: CALL_TIMEOUT,
            ..Default::default()
        };
        let endpoint = address(self.coordinator);
        self.spawn(0, &report, move || Client::connect(&endpoint, options).wait());
        // The writer thread outlives a cancelled backup, and shares the report until it ends.
        wait_until(BACKUP_TIMEOUT, "the backup has not ended", || {
            Arc::strong_count(&report.0) == 1
        })?;
        let result = self.collect(&report)?;
        match has_part() && !had_part {
            true => Err(format!("the .part file remains after {:?}", result.outcome)),
            false => Ok(result),
        }
    }

    /// Runs the backup in the process of the coordinator, and kills that process or cuts its power after a time.
    pub fn kill(
        &self,
        slot: &mut NodeSlot,
        after: Duration,
        cut_power: bool,
    ) -> Result<AttemptResult, String> {
        let report = Report::default();
        let node = slot.node().ok_or("the node is not up")?;
        let used = node.clone();
        self.spawn(slot.host(), &report, move || used.client());
        sleep_until(self.start + after);
        // `Closed` is expected only if the node has just left the cluster, because it then closes itself.
        let refused = matches!(&report.0.lock().unwrap().result, Some(Err(error)) if error.kind() == Kind::Closed);
        if refused && node.client().is_err() {
            report.0.lock().unwrap().result =
                Some(Err(Error::new(Kind::Unavailable, "the node has left")));
        }
        // Dropping the last handle would wait for the node's threads.
        std::mem::forget(node);
        if cut_power {
            slot.cut_power(false)
        } else {
            slot.kill()
        }
        self.collect(&report)
    }

    fn spawn(
        &self,
        host: HostId,
        report: &Report,
        connect: impl FnOnce() -> Result<Client, Error> + Send + 'static,
    ) {
        let attempt = self.clone();
        let report = report.clone();
        machine::spawn_on(host, move || {
            let result = connect().and_then(|client| attempt.back_up(&client, &report));
            report.0.lock().unwrap().result = Some(result);
        });
    }

    fn back_up(&self, client: &Client, report: &Report) -> Result<BackupInfo, Error> {
        let destination = match self.disk {
            Some(host) => Destination::File(path(host).into()),
            None => Destination::Stream(Box::new(report.clone())),
        };
        let mut options = BackupOptions::default();
        let report = report.clone();
        options.progress = Some(Arc::new(move |progress: Progress| {
            report.0.lock().unwrap().copied = progress.done == progress.total;
        }));
        sleep_until(self.start);
        let backup = client.backup(destination, options);
        if let Some(after) = self.cancel_after
            && !backup.is_ready_within(after)?
        {
            backup.cancel();
        }
        backup.wait()
    }

    /// Takes the result and the output of a backup that no longer runs.
    fn collect(&self, report: &Report) -> Result<AttemptResult, String> {
        let ReportState { result, copied, stream } = std::mem::take(&mut *report.0.lock().unwrap());
        let cancelled = self.cancel_after.is_some();
        let outcome = match result {
            None => Outcome::Killed,
            Some(Ok(info)) => Outcome::Completed(info),
            Some(Err(error)) if cancelled && error.kind() == Kind::Cancelled => Outcome::Cancelled,
            Some(Err(error)) if is_expected(&error) => Outcome::Failed(error),
            Some(Err(error)) => return Err(format!("an unexpected error: {error:?}")),
        };
        let output = self.disk.map_or(Some(stream), take_file);
        Ok(AttemptResult { outcome, copied, output, to_file: self.disk.is_some() })
    }
}

/// The backup file on the disk of a host.
pub fn path(host: HostId) -> String {
    format!("/sim/{host}/backup")
}

/// Reads and removes the backup file, if there is one.
fn take_file(host: HostId) -> Option<Vec<u8>> {
    let bytes = fs::read(path(host)).ok()?;
    fs::remove_file(path(host)).unwrap();
    Some(bytes)
}

pub fn sleep_until(time: Duration) {
    thread::sleep(time.saturating_sub(machine::elapsed()));
}
