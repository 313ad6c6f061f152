//! Tracks whether a connection is in use. Only such a connection needs frequent keepalive pings.

use std::sync::Arc;

use tokio::sync::watch;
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

/// What is under way over one connection. Cheap to clone; clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity(Arc<watch::Sender<State>>);

/// One thing that is under way until this is dropped.
#[derive(Debug)]
pub(crate) struct Active(Activity, Usage);

impl Activity {
    /// Notes that something more is under way.
    pub(crate) fn begin(&self, usage: Usage) -> Active {
        self.0.send_if_modified(|state| {
            *state.of(usage) += 1;
            // Only whoever waits for the first is woken.
            *state.of(usage) == 1
        });
        Active(self.clone(), usage)
    }

    /// Notes that a packet, or part of one, has arrived.
    pub(crate) fn note_received(&self) {
        self.0.send_if_modified(|state| {
            state.received = Some(Instant::now());
            false
        });
    }

    /// When that last happened.
    pub(crate) fn last_received(&self) -> Option<Instant> {
        self.0.borrow().received
    }

    /// Marks the connection as one between two nodes, which is always in use.
    pub(crate) fn begin_between_nodes(&self) -> Active {
        self.0.send_modify(|state| state.between_nodes = true);
        self.begin(Usage::Call)
    }

    pub(crate) fn is_between_nodes(&self) -> bool {
        self.0.borrow().between_nodes
    }

    /// Whether anything of that kind is under way.
    pub(crate) fn has(&self, usage: Usage) -> bool {
        self.0.borrow().has(usage)
    }

    /// Waits until something of that kind is under way.
    pub(crate) async fn begun(&self, usage: Usage) {
        // The sender is here, so the wait itself cannot fail.
        drop(self.0.subscribe().wait_for(|state| state.has(usage)).await);
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        self.0.0.send_if_modified(|state| {
            *state.of(self.1) -= 1;
            false
        });
    }
}
