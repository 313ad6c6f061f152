//! Lets a new claim take over the request of a cancelled one.
//!
//! That request waits at the leader for up to a second more. A loop that cancels and repeats its claim, as `select!` does,
//! would pile up such requests, and each would take a job and return it to the end of the queue.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use kvcore_types::consumer::ClaimOptions;
use parking_lot::Mutex;
use tokio::sync::oneshot::Sender;

/// The recipient of a claim task's result.
pub(crate) struct Caller<T> {
    /// The queue, and the options that the job depends on.
    request: (Bytes, ClaimOptions),
    /// `None` once the task is ending.
    result: Mutex<Option<Sender<T>>>,
}

impl<T> Caller<T> {
    /// Once true, it stays true.
    pub(super) fn is_cancelled(&self) -> bool {
        let mut result = self.result.lock();
        result.take_if(|sender| sender.is_closed());
        result.is_none()
    }

    /// Returns the value if the caller has cancelled.
    pub(super) fn send(&self, value: T) -> Result<(), T> {
        let Some(sender) = self.result.lock().take() else { return Err(value) };
        sender.send(value)
    }
}

/// A client's running claims that have no time limit.
pub(crate) struct Callers<T>(Mutex<Vec<Weak<Caller<T>>>>);

impl<T> Default for Callers<T> {
    fn default() -> Self {
        Callers(Mutex::default())
    }
}

impl<T> Callers<T> {
    /// Gives `sender` to the task of an equal, cancelled claim. If there is none, returns the caller for a new task.
    pub(super) fn attach(
        &self,
        queue: &Bytes,
        options: ClaimOptions,
        sender: Sender<T>,
    ) -> Option<Arc<Caller<T>>> {
        let mut of_any_consumer = options;
        of_any_consumer.consumer = None;
        let request = (queue.clone(), of_any_consumer);
        let new = |request, sender| Arc::new(Caller { request, result: Mutex::new(Some(sender)) });
        if options.wait.is_some() {
            return Some(new(request, sender));
        }
        let mut callers = self.0.lock();
        callers.retain(|caller| caller.strong_count() > 0);
        for caller in
            callers.iter().filter_map(Weak::upgrade).filter(|caller| caller.request == request)
        {
            if let Some(cancelled) =
                caller.result.lock().as_mut().filter(|sender| sender.is_closed())
            {
                *cancelled = sender;
                return None;
            }
        }
        let caller = new(request, sender);
        callers.push(Arc::downgrade(&caller));
        Some(caller)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot::channel;

    use super::*;

    #[test]
    fn only_an_equal_cancelled_claim_is_taken_over() {
        let callers = Callers::default();
        let default = ClaimOptions::default();
        let attach = |queue: &'static str, options| {
            let (sender, receiver) = channel::<u8>();
            (callers.attach(&queue.into(), options, sender), receiver)
        };
        let (first, waiting) = attach("a", default);
        assert!(attach("a", default).0.is_some());
        drop(waiting);
        assert!(attach("b", default).0.is_some());
        let mut one_attempt = default;
        one_attempt.max_attempts = 1;
        assert!(attach("a", one_attempt).0.is_some());
        let mut no_wait = default;
        no_wait.wait = Some(Duration::ZERO);
        assert!(attach("a", no_wait).0.is_some());

        let (second, mut waiting) = attach("a", default);
        assert!(second.is_none());
        first.unwrap().send(7).unwrap();
        assert_eq!(waiting.try_recv(), Ok(7));

        let ending = attach("a", default).0.unwrap();
        assert!(ending.is_cancelled());
        assert!(attach("a", default).0.is_some());
    }
}
