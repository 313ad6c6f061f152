//! Tracks whether a connection is in use. Only such a connection needs frequent keepalive pings.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Usage {
    /// An operation that should finish soon.
    Call,
    /// A poll for changes. A client with a watch always has some in flight.
    Poll,
}

#[derive(Default, Debug)]
struct State {
    calls: usize,
    polls: usize,
    received: Option<Instant>,
    between_nodes: bool,
}

impl State {
    fn count_mut(&mut self, usage: Usage) -> &mut usize {
        if usage == Usage::Call { &mut self.calls } else { &mut self.polls }
    }

    fn has(&self, usage: Usage) -> bool {
        0 < if usage == Usage::Call { self.calls } else { self.polls }
    }
}

#[derive(Default, Debug)]
struct Shared {
    state: Mutex<State>,
    /// Notified when the count of calls, or of polls, rises from 0.
    first_call: Notify,
    first_poll: Notify,
}

/// Counts the operations in flight on one connection. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity(Arc<Shared>);

/// Counts one operation as in flight until dropped.
#[derive(Debug)]
pub(crate) struct ActivityGuard(Activity, Usage);

impl Activity {
    pub(crate) fn begin(&self, usage: Usage) -> ActivityGuard {
        let mut state = self.0.state.lock();
        *state.count_mut(usage) += 1;
        if *state.count_mut(usage) == 1 {
            drop(state);
            self.notifier(usage).notify_waiters();
        }
        ActivityGuard(self.clone(), usage)
    }

    fn notifier(&self, usage: Usage) -> &Notify {
        if usage == Usage::Call { &self.0.first_call } else { &self.0.first_poll }
    }

    /// Records that a packet, or part of one, has arrived.
    pub(crate) fn record_received(&self) {
        self.0.state.lock().received = Some(Instant::now());
    }

    pub(crate) fn last_received(&self) -> Option<Instant> {
        self.0.state.lock().received
    }

    /// Marks the connection as one between two nodes, which is always in use.
    pub(crate) fn begin_between_nodes(&self) -> ActivityGuard {
        self.0.state.lock().between_nodes = true;
        self.begin(Usage::Call)
    }

    pub(crate) fn is_between_nodes(&self) -> bool {
        self.0.state.lock().between_nodes
    }

    /// Whether an operation of that kind is in flight.
    pub(crate) fn has(&self, usage: Usage) -> bool {
        self.0.state.lock().has(usage)
    }

    /// Waits until an operation of that kind has begun. It may have ended by then.
    pub(crate) async fn wait_for(&self, usage: Usage) {
        let notified = self.notifier(usage).notified();
        if !self.has(usage) {
            notified.await;
        }
    }
}

impl Drop for ActivityGuard {
    fn drop(&mut self) {
        *self.0.0.state.lock().count_mut(self.1) -= 1;
    }
}
