//! Tracks whether a connection is in use. Only such a connection needs frequent keepalive pings.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// What a connection is used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Usage {
    /// Something that should finish soon.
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
    fn of(&mut self, usage: Usage) -> &mut usize {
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

/// What is under way over one connection. Cheap to clone; clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity(Arc<Shared>);

/// One thing that is under way until this is dropped.
#[derive(Debug)]
pub(crate) struct Active(Activity, Usage);

impl Activity {
    /// Notes that something more is under way.
    pub(crate) fn begin(&self, usage: Usage) -> Active {
        let mut state = self.0.state.lock();
        *state.of(usage) += 1;
        if *state.of(usage) == 1 {
            drop(state);
            self.first(usage).notify_waiters();
        }
        Active(self.clone(), usage)
    }

    fn first(&self, usage: Usage) -> &Notify {
        if usage == Usage::Call { &self.0.first_call } else { &self.0.first_poll }
    }

    /// Notes that a packet, or part of one, has arrived.
    pub(crate) fn note_received(&self) {
        self.0.state.lock().received = Some(Instant::now());
    }

    /// When that last happened.
    pub(crate) fn last_received(&self) -> Option<Instant> {
        self.0.state.lock().received
    }

    /// Marks the connection as one between two nodes, which is always in use.
    pub(crate) fn begin_between_nodes(&self) -> Active {
        self.0.state.lock().between_nodes = true;
        self.begin(Usage::Call)
    }

    pub(crate) fn is_between_nodes(&self) -> bool {
        self.0.state.lock().between_nodes
    }

    /// Whether anything of that kind is under way.
    pub(crate) fn has(&self, usage: Usage) -> bool {
        self.0.state.lock().has(usage)
    }

    /// Waits until something of that kind has begun. It may have ended by then.
    pub(crate) async fn begun(&self, usage: Usage) {
        let notified = self.first(usage).notified();
        if !self.has(usage) {
            notified.await;
        }
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        *self.0.0.state.lock().of(self.1) -= 1;
    }
}
