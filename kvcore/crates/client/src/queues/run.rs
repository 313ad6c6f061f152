//! One run of a worker's handler, as the program sees it: how it is interrupted, and how it reports its end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use futures::FutureExt;
use kvcore_types::consumer::JobOutcome;
use kvcore_types::queue::JobId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};

/// One run of a handler. Dropping it unfinished fails the attempt.
pub struct Run {
    pending: Mutex<Option<(Arc<OwnedSemaphorePermit>, oneshot::Sender<JobOutcome>)>>,
    interrupted: watch::Receiver<bool>,
    /// Whether the program has learned of the interruption, so that the handler may return with its work undone.
    noticed: Arc<AtomicBool>,
}

impl Run {
    pub(super) fn new(
        slot: Arc<OwnedSemaphorePermit>,
        outcome: oneshot::Sender<JobOutcome>,
        interrupted: watch::Receiver<bool>,
    ) -> Run {
        Run { pending: Mutex::new(Some((slot, outcome))), interrupted, noticed: Arc::default() }
    }

    /// Reports that the handler has returned. Only the first call counts.
    pub fn finish(&self, outcome: JobOutcome) {
        if let Some((slot, sender)) = self.pending.lock().take() {
            drop(slot);
            let may_be_incomplete =
                outcome == JobOutcome::Done && self.noticed.load(Ordering::SeqCst);
            drop(sender.send(if may_be_incomplete { JobOutcome::Released } else { outcome }));
        }
    }

    /// True if the handler should stop, and false if it finishes first.
    pub fn interrupted(&self) -> impl Future<Output = bool> + use<> {
        let noticed = self.noticed.clone();
        self.cancelled().inspect(move |stops| _ = noticed.fetch_or(*stops, Ordering::SeqCst))
    }

    /// The same for a caller that hides it from the handler.
    pub fn cancelled(&self) -> impl Future<Output = bool> + use<> {
        let mut interrupted = self.interrupted.clone();
        async move { interrupted.wait_for(|is_interrupted| *is_interrupted).await.is_ok() }
    }

    /// Whether the handler should stop.
    pub fn is_interrupted(&self) -> bool {
        let is_interrupted = *self.interrupted.borrow();
        self.noticed.fetch_or(is_interrupted, Ordering::SeqCst);
        is_interrupted
    }
}

/// The jobs and slots of interrupted handlers. A slot is alive until its handler returns.
#[derive(Default)]
pub(super) struct Interrupted(Mutex<Vec<(JobId, Weak<OwnedSemaphorePermit>)>>);

impl Interrupted {
    pub(super) fn add(&self, job: JobId, slot: Weak<OwnedSemaphorePermit>) {
        self.0.lock().push((job, slot));
    }

    /// The jobs whose interrupted handlers have not returned. To be called regularly.
    pub(super) fn jobs(&self) -> Vec<JobId> {
        let mut all = self.0.lock();
        all.retain(|(_, slot)| slot.strong_count() > 0);
        all.iter().map(|(job, _)| *job).collect()
    }
}
