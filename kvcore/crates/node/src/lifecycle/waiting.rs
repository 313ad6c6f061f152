//! Tells the user what a start waits for, also in a program that has not set up logging.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use kvcore_rpc::message::CopyProgress;
use kvcore_runtime::os::{warn_of_data_at_risk, warn_of_usage};
use kvcore_runtime::spawn_blocking;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::copy_progress;

/// Just longer than a probe's timeout, so that the first report can name the addresses that are silent.
const FIRST_REPORT: Duration = Duration::from_millis(3500);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const SLOW: Duration = Duration::from_secs(1);
/// Bounds the wait for a blocked stderr.
const PRINT_TIMEOUT: Duration = Duration::from_secs(1);

/// The current reason, which completes "waiting for". Clones share it.
#[derive(Clone)]
pub struct Waiting {
    reason: Arc<Mutex<Option<String>>>,
    /// The same while it is the progress of a copy, which any caller of the node may see.
    pub(super) progress: Arc<Mutex<Option<String>>>,
}

impl Waiting {
    /// A wait with its first reason.
    pub fn new(reason: impl Display) -> Waiting {
        Waiting { reason: Arc::new(Mutex::new(Some(reason.to_string()))), progress: Arc::default() }
    }

    /// Replaces the reason.
    pub fn set(&self, reason: impl Display) {
        *self.reason.lock() = Some(reason.to_string());
        *self.progress.lock() = None;
    }

    /// Returns a function that makes the progress of a copy the reason. It takes the bytes that are done, and their total.
    pub(super) fn for_copy(
        &self,
        subject: &'static str,
    ) -> impl Fn(u64, u64) + Send + Sync + use<> {
        let waiting = self.clone();
        let began = Instant::now();
        waiting.set(subject);
        move |done, total| {
            let progress =
                copy_progress::describe(&copy_progress::estimate(done, total, began.elapsed()));
            let reason = Some(format!("{subject}: {progress}"));
            waiting.reason.lock().clone_from(&reason);
            *waiting.progress.lock() = reason;
        }
    }

    /// Sets the reason only if `work` takes a while, so that a quick step of a loop does not hide the loop's own reason.
    pub(crate) async fn if_slow<T>(&self, reason: &str, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        if let Ok(result) = tokio::time::timeout(SLOW, &mut work).await {
            return result;
        }
        self.set(reason);
        work.await
    }

    /// Makes no report while `work` runs, because that makes its own.
    pub fn suspended<T>(&self, work: impl FnOnce() -> T) -> T {
        let earlier = self.reason.lock().take();
        let result = work();
        let mut reason = self.reason.lock();
        *reason = reason.take().or(earlier);
        result
    }

    /// Reports the reason at intervals until `work` ends.
    pub fn during<T>(&self, work: impl Future<Output = T>) -> impl Future<Output = T> {
        let mut work = Box::pin(work);
        async move {
            tokio::select! {
                biased;
                result = &mut work => result,
                () = self.report() => work.await,
            }
        }
    }

    /// Ends if stderr is blocked, because each further report would occupy a thread.
    async fn report(&self) {
        tokio::time::sleep(FIRST_REPORT).await;
        loop {
            let reason = self.reason.lock().clone();
            if let Some(reason) = reason
                && !warn(format!("the start is waiting for {reason}")).await
            {
                return;
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }
}

/// Logs at intervals how far the copying of replicas has come.
pub(super) struct CopyLog {
    /// What waits for it.
    subject: &'static str,
    logged: Option<Instant>,
}

impl CopyLog {
    pub(super) fn new(subject: &'static str) -> CopyLog {
        CopyLog { subject, logged: None }
    }

    pub(super) fn report(&mut self, copying: Option<&CopyProgress>) {
        if let Some(copying) = copying
            && self.logged.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL)
        {
            self.logged = Some(Instant::now());
            let progress = copy_progress::describe(copying);
            tracing::info!("{} is waiting for replicas to be copied: {progress}", self.subject);
        }
    }
}

/// As [`warn`], but it also prints while logging is off.
pub(super) async fn warn_of_risk(message: String) {
    drop(
        tokio::time::timeout(PRINT_TIMEOUT, spawn_blocking(move || warn_of_data_at_risk(&message)))
            .await,
    );
}

/// Logs a warning, or prints it on a blocking thread. Returns whether that finished in time.
pub(super) async fn warn(message: String) -> bool {
    if tracing::dispatcher::has_been_set() {
        warn_of_usage(&message);
        return true;
    }
    let printed = spawn_blocking(move || warn_of_usage(&message));
    tokio::time::timeout(PRINT_TIMEOUT, printed).await.is_ok()
}
