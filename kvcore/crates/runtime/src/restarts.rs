//! Restarts long-lived tasks that panic.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The pause before a restart doubles from the first to the last while a task keeps panicking.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LAST_PAUSE: Duration = Duration::from_secs(5);
/// A task that has run for this long has recovered.
const STABLE: Duration = Duration::from_secs(30);
/// A task with this many panics, and no recovery between them, is failing.
const FAILING: u32 = 3;
/// How long a restart is reported.
const RECENT: Duration = Duration::from_secs(600);

/// The restarts of a node's or a client's tasks, by name. Cheap to clone.
#[derive(Clone, Default)]
pub struct Restarts(Arc<Shared>);

#[derive(Default)]
struct Shared {
    tasks: Mutex<BTreeMap<&'static str, Record>>,
    #[cfg(any(test, feature = "testing"))]
    injected: Mutex<BTreeMap<&'static str, Arc<tokio::sync::Notify>>>,
}

struct Record {
    total: u64,
    last: Instant,
    failing: bool,
}

impl Restarts {
    /// Runs the task that `start` makes from `state`, and a new one after each panic, until one returns.
    pub fn supervise<S: Send + 'static>(
        &self,
        name: &'static str,
        mut state: S,
        mut start: impl for<'a> FnMut(&'a mut S) -> BoxFuture<'a, ()> + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        let restarts = self.clone();
        Box::pin(async move {
            let mut panics = 0;
            while !restarts.attempt(name, start(&mut state), &mut panics).await {}
        })
    }

    /// Returns whether the task returned. If it panics, waits until the next may start.
    async fn attempt(&self, name: &'static str, task: BoxFuture<'_, ()>, panics: &mut u32) -> bool {
        #[cfg(any(test, feature = "testing"))]
        let task = self.with_injection(name, task);
        let started = Instant::now();
        let Err(panic) = AssertUnwindSafe(task).catch_unwind().await else { return true };
        *panics = if started.elapsed() < STABLE { panics.saturating_add(1) } else { 1 };
        let cause = message(panic.as_ref());
        tracing::error!(task = name, cause, "a background task panicked; restarting it");
        self.add(name, *panics >= FAILING);
        let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(*panics - 1));
        tokio::time::sleep(pause.min(LAST_PAUSE)).await;
        false
    }

    /// Records a restart that something else has carried out.
    pub fn record(&self, name: &'static str) {
        self.add(name, false);
    }

    fn add(&self, name: &'static str, failing: bool) {
        let mut tasks = self.0.tasks.lock();
        let total = tasks.get(name).map_or(0, |record| record.total) + 1;
        tasks.insert(name, Record { total, last: Instant::now(), failing });
    }

    /// The number of restarts of all tasks.
    pub fn total(&self) -> u64 {
        self.0.tasks.lock().values().map(|record| record.total).sum()
    }

    /// The tasks that were restarted in the last ten minutes.
    pub fn recent(&self) -> Vec<String> {
        self.names(|record| record.last.elapsed() < RECENT)
    }

    /// The tasks that keep panicking.
    pub fn failing(&self) -> Vec<String> {
        self.names(|record| record.failing && record.last.elapsed() < STABLE)
    }

    fn names(&self, matches: impl Fn(&Record) -> bool) -> Vec<String> {
        let tasks = self.0.tasks.lock();
        tasks.iter().filter(|(_, record)| matches(record)).map(|(name, _)| (*name).into()).collect()
    }
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("unknown")
}

#[cfg(any(test, feature = "testing"))]
impl Restarts {
    #[allow(clippy::panic, reason = "the test has asked for it")]
    fn with_injection<'a>(&self, name: &'static str, task: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        let injected = self.0.injected.lock().entry(name).or_default().clone();
        Box::pin(async move {
            tokio::select! {
                biased;
                () = task => {}
                () = injected.notified() => panic!("injected into {name}"),
            }
        })
    }

    /// The supervised tasks that are running.
    pub fn running(&self) -> Vec<&'static str> {
        let injected = self.0.injected.lock();
        injected
            .iter()
            .filter(|(_, flag)| Arc::strong_count(flag) > 1)
            .map(|(name, _)| *name)
            .collect()
    }

    /// Makes a task panic where it waits next.
    pub fn inject_panic(&self, name: &'static str) {
        self.0.injected.lock().entry(name).or_default().notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_that_keeps_panicking_is_failing_until_it_has_recovered() {
        let restarts = Restarts::default();
        let began = Instant::now();
        let task = restarts.supervise("flaky", 0, |starts| {
            *starts += 1;
            Box::pin(async { assert!(*starts > 8) })
        });
        task.await;
        assert_eq!(began.elapsed(), FIRST_PAUSE * 63 + LAST_PAUSE * 2);
        assert_eq!((restarts.total(), restarts.failing()), (8, vec!["flaky".into()]));
        tokio::time::sleep(STABLE).await;
        assert_eq!((restarts.recent(), restarts.failing()), (vec!["flaky".into()], vec![]));
        tokio::time::sleep(RECENT).await;
        assert!(restarts.recent().is_empty());
    }
}
