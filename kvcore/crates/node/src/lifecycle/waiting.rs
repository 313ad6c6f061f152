//! Tells the user what a start waits for, also in a program that has not set up logging.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use kvcore_runtime::os::{warn_of_data_at_risk, warn_of_usage};
use kvcore_runtime::spawn_blocking;
use parking_lot::Mutex;

/// Just longer than a probe's timeout, so that the first report can name the addresses that are silent.
const FIRST_REPORT: Duration = Duration::from_millis(3500);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const SLOW: Duration = Duration::from_secs(1);
/// Bounds the wait for a blocked stderr.
const PRINT_TIMEOUT: Duration = Duration::from_secs(1);

/// The current reason, which completes "waiting for". Clones share it.
#[derive(Clone)]
pub struct Waiting(Arc<Mutex<Option<String>>>);

impl Waiting {
    /// A wait with its first reason.
    pub fn new(reason: impl Display) -> Waiting {
        Waiting(Arc::new(Mutex::new(Some(reason.to_string()))))
    }

    /// Replaces the reason.
    pub fn set(&self, reason: impl Display) {
        *self.0.lock() = Some(reason.to_string());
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
        let earlier = self.0.lock().take();
        let result = work();
        let mut reason = self.0.lock();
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
            let reason = self.0.lock().clone();
            if let Some(reason) = reason
                && !warn(format!("the start is waiting for {reason}")).await
            {
                return;
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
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
