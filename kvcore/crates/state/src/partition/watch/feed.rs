//! State that apply shares with the journal's readers.
//!
//! Subscriptions change when they are applied, so they are never older than a view of the engine. The end of the journal
//! is published when its batch is written. A poll that waits here has missed no change up to the published position.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvcore_types::watch::Filter;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::filters::Filters;
use super::format::{CHUNK_OVERHEAD, Header, changes};
use super::subscriptions::Subscriptions;
use super::tail::Tail;

/// The tail's size limit is the journal's budget divided by this.
const TAIL_SHARE: u64 = 64;

/// The shared state of one replica. Clones share it.
#[derive(Clone, Default)]
pub(in crate::partition) struct Feed(Arc<Mutex<Shared>>);

#[derive(Default)]
pub(super) struct Shared {
    pub(super) subscriptions: Subscriptions,
    /// The journal's header and size, as last written.
    pub(super) header: Header,
    pub(super) bytes: u64,
    /// Empty until this replica has served a poll.
    pub(super) tail: Tail,
    pub(super) waiting: BTreeMap<u64, WaitingPoll>,
    pub(super) last_poll: u64,
    /// The term in which the use of subscriptions is being tracked, and when unused ones were last looked for.
    pub(super) tracked: Option<(u64, Instant)>,
}

/// A poll that waits for a change.
pub(super) struct WaitingPoll {
    pub(super) filters: Arc<Filters>,
    /// The maximum size of its response, in bytes of chunks.
    pub(super) bytes: usize,
    /// The journal's growth since the poll began to wait.
    pub(super) passed: u64,
    /// Receives a position, and the possibly matching chunks up to it.
    pub(super) wake: oneshot::Sender<(u64, Arc<[Bytes]>)>,
}

impl Shared {
    /// False if there is no such subscription.
    pub(super) fn unsubscribe(&mut self, filter: Filter<&[u8]>) -> bool {
        let existed = self.subscriptions.remove(filter);
        if existed {
            self.end_polls();
        }
        existed
    }

    /// Completes all waiting polls, without changes.
    pub(super) fn end_polls(&mut self) {
        for waiting in std::mem::take(&mut self.waiting).into_values() {
            drop(waiting.wake.send((self.header.position, Arc::default())));
        }
    }
}

impl Feed {
    pub(super) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock()
    }

    /// Completes all waiting polls, without changes.
    pub(in crate::partition) fn end_polls(&self) {
        self.lock().end_polls();
    }

    /// Replaces the state after a load.
    pub(super) fn replace(&self, mut subscriptions: Subscriptions, header: Header) {
        let mut shared = self.lock();
        subscriptions.limit = shared.subscriptions.limit;
        shared.end_polls();
        let last_poll = shared.last_poll;
        let tail = Tail::new(header.position);
        *shared = Shared { subscriptions, header, tail, last_poll, ..Shared::default() };
    }

    /// Multiplies the limit on subscriptions by `2^doublings`.
    pub(in crate::partition) fn set_limit_doublings(&self, doublings: u32) {
        self.lock().subscriptions.limit = kvcore_types::limits::SUBSCRIPTION_BYTES << doublings;
    }

    /// Publishes a written batch, and hands its chunks to the polls that wait for one of its keys.
    pub(super) fn publish(&self, header: Header, bytes: u64, chunks: Vec<(u64, Bytes)>) {
        let mut shared = self.lock();
        let before = std::mem::replace(&mut shared.header, header).position;
        shared.bytes = bytes;
        let limit = if shared.last_poll > 0 { header.budget / TAIL_SHARE } else { 0 };
        for (position, chunk) in &chunks {
            shared.tail.push(*position, chunk.clone(), limit);
        }
        if chunks.is_empty() || shared.waiting.is_empty() {
            return;
        }
        let chunks: Arc<[Bytes]> = chunks.into_iter().map(|(_, chunk)| chunk).collect();
        let size: usize = chunks.iter().map(Bytes::len).sum();
        let all: Vec<_> = chunks.iter().flat_map(|chunk| changes(chunk)).flatten().collect();
        let grown = size as u64 + CHUNK_OVERHEAD * chunks.len() as u64;
        let should_wake = |_: &u64, waiting: &mut WaitingPoll| {
            // Its client must learn of the new position well before the old one is trimmed: this poll may be lost.
            waiting.passed += grown;
            waiting.passed > header.budget / 4
                || all.iter().any(|change| waiting.filters.matches(change.key))
        };
        let woken: Vec<_> = shared.waiting.extract_if(.., should_wake).collect();
        drop(shared);
        for (_, waiting) in woken {
            drop(waiting.wake.send(match size <= waiting.bytes {
                true => (header.position, chunks.clone()),
                false => (before, Arc::default()),
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_has_no_gap_after_a_snapshot_or_before_the_first_poll() {
        let feed = Feed::default();
        let header = |position| Header { position, floor: 0, budget: 1 << 20 };
        let publish =
            |position| feed.publish(header(position), 0, vec![(position, "chunk".into())]);
        let chunks = |after| feed.lock().tail.after(after, usize::MAX).map(|chunks| chunks.len());
        publish(1);
        feed.lock().last_poll += 1;
        publish(2);
        assert_eq!([chunks(0), chunks(1)], [None, Some(1)]);

        feed.replace(Subscriptions::default(), header(10));
        publish(11);
        assert_eq!([chunks(1), chunks(9), chunks(10)], [None, None, Some(1)]);
    }
}
