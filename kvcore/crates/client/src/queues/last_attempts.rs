//! Keeps a job that ends its process from taking other jobs with it to the dead-letter list.
//!
//! A crash costs every running job an attempt, so the job that causes it has used at least as many as the others. A last attempt
//! after an expired claim therefore runs exclusively: the worker runs no other last attempt. At first it also claims nothing,
//! because a crash would end a claim that it is about to return.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::job::Job;

/// The last attempts that a worker is running.
#[derive(Default)]
pub(super) struct LastAttempts(watch::Sender<Running>);

#[derive(Default)]
struct Running {
    count: usize,
    /// If the one that runs is exclusive: until when the worker claims nothing.
    exclusive: Option<Instant>,
}

/// Counts a job as running. It holds nothing for an attempt that is not the last.
pub(super) struct Admitted<'a>(Option<&'a LastAttempts>);

impl LastAttempts {
    /// `None` if the job may not run now. An exclusive one stops claims for at most `pause`.
    pub(super) fn admit(&self, job: &Job, pause: Duration) -> Option<Admitted<'_>> {
        if !job.claim.last {
            return Some(Admitted(None));
        }
        let is_admitted = self.0.send_if_modified(|running| {
            let is_admitted =
                running.count == 0 || !(running.exclusive.is_some() || job.after_expiry);
            if is_admitted {
                let exclusive = job.after_expiry.then(|| Instant::now() + pause);
                *running = Running { count: running.count + 1, exclusive };
            }
            is_admitted
        });
        is_admitted.then(|| Admitted(Some(self)))
    }

    /// Waits until the worker may claim jobs.
    pub(super) async fn allow_claims(&self) {
        let mut running = self.0.subscribe();
        let Some(until) = running.borrow().exclusive else { return };
        drop(timeout_at(until, running.wait_for(|state| state.exclusive.is_none())).await);
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        if let Some(LastAttempts(running)) = self.0 {
            running
                .send_modify(|state| *state = Running { count: state.count - 1, exclusive: None });
        }
    }
}
