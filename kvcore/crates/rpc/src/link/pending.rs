//! The calls in flight on one link. Records whether each was sent, which decides its error if the
//! link is lost.

use std::collections::BTreeMap;

use kvcore_types::{Error, Kind, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::send_queue::EnqueueError;
use crate::message::reply;

/// Calls in flight per link. The receiver's limit is lower (see `inbound`).
pub(crate) const MAX_OPEN_CALLS: usize = 16 * 1024;

struct PendingCall {
    answer: oneshot::Sender<Result<reply::Body>>,
    /// Whether the request may have left this process.
    sent: bool,
}

#[derive(Default)]
struct State {
    last: u64,
    waiting: BTreeMap<u64, PendingCall>,
    ended: bool,
}

/// The state of a call when its caller abandoned it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Abandoned {
    /// It never left this process, and it will not.
    Unsent,
    /// It may have arrived.
    Sent,
    /// It has been answered.
    Answered,
}

/// The open calls, by number.
#[derive(Default)]
pub(crate) struct Calls(Mutex<State>);

impl Calls {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().waiting.is_empty()
    }

    /// Opens a call. Its number is larger than that of any call before.
    pub(crate) fn open(
        &self,
    ) -> Result<(u64, oneshot::Receiver<Result<reply::Body>>), EnqueueError> {
        let mut state = self.0.lock();
        if state.ended {
            return Err(EnqueueError::Closed);
        }
        if state.waiting.len() >= MAX_OPEN_CALLS {
            return Err(EnqueueError::Full);
        }
        let (answer, receiver) = oneshot::channel();
        state.last += 1;
        let call = state.last;
        state.waiting.insert(call, PendingCall { answer, sent: false });
        Ok((call, receiver))
    }

    /// Marks the request as sent. Returns false if the call was abandoned.
    pub(crate) fn mark_sent(&self, call: u64) -> bool {
        match self.0.lock().waiting.get_mut(&call) {
            Some(waiting) => {
                waiting.sent = true;
                true
            }
            None => false,
        }
    }

    /// Delivers the reply, if the caller is still waiting.
    pub(crate) fn complete(&self, call: u64, answer: Result<reply::Body>) {
        let waiting = self.0.lock().waiting.remove(&call);
        if let Some(waiting) = waiting {
            // The caller may have been dropped concurrently.
            drop(waiting.answer.send(answer));
        }
    }

    pub(crate) fn abandon(&self, call: u64) -> Abandoned {
        match self.0.lock().waiting.remove(&call) {
            Some(PendingCall { sent: true, .. }) => Abandoned::Sent,
            Some(PendingCall { sent: false, .. }) => Abandoned::Unsent,
            None => Abandoned::Answered,
        }
    }

    /// Fails all calls and rejects new ones. Unsent calls get the error from `unsent`; the others get `Timeout`,
    /// because their outcome is unknown.
    pub(crate) fn end(&self, unsent: impl Fn() -> Error) {
        let waiting = {
            let mut state = self.0.lock();
            state.ended = true;
            std::mem::take(&mut state.waiting)
        };
        for call in waiting.into_values() {
            let error = match call.sent {
                true => {
                    Error::new(Kind::Timeout, "the connection was lost before the response arrived")
                        .because(unsent())
                }
                false => unsent(),
            };
            drop(call.answer.send(Err(error)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abandon_reports_the_state_of_a_call() {
        let calls = Calls::default();
        let (unsent, _answer) = calls.open().unwrap();
        let (sent, _answer) = calls.open().unwrap();
        assert!(sent > unsent);
        assert!(calls.mark_sent(sent));
        assert_eq!(calls.abandon(unsent), Abandoned::Unsent);
        assert_eq!(calls.abandon(sent), Abandoned::Sent);
        assert_eq!(calls.abandon(sent), Abandoned::Answered);
        // An abandoned call must not be sent.
        assert!(!calls.mark_sent(unsent));
    }

    #[test]
    fn closing_fails_sent_and_unsent_calls_differently() {
        let calls = Calls::default();
        let (_, mut unsent) = calls.open().unwrap();
        let (call, mut sent) = calls.open().unwrap();
        assert!(calls.mark_sent(call));
        calls.end(|| Error::new(Kind::Unavailable, "gone"));
        assert_eq!(unsent.try_recv().unwrap().unwrap_err().kind(), Kind::Unavailable);
        assert_eq!(sent.try_recv().unwrap().unwrap_err().kind(), Kind::Timeout);
        assert_eq!(calls.open().unwrap_err(), EnqueueError::Closed);
    }

    #[test]
    fn open_calls_are_bounded() {
        let calls = Calls::default();
        let open: Vec<_> = (0..MAX_OPEN_CALLS).map(|_| calls.open().unwrap()).collect();
        assert_eq!(calls.open().unwrap_err(), EnqueueError::Full);
        calls.abandon(open[0].0);
        calls.open().unwrap();
    }
}
