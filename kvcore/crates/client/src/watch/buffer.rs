//! One watch's undelivered events, and its fetched and consumed positions in each partition's journal.
//!
//! An initial listing covers all changes up to the revisions recorded when the watch was opened. Pairs with later
//! revisions are left out of it, and changes with earlier ones are left out of the events, so nothing arrives twice.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use kvcore_types::watch::{Filter, Journaled};
use kvcore_types::{Error, Kind, Layout, MemoryPermit, Owner, PartitionId, Result, Revision};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::cursor::{ByPartition, Cursor, Origin, inherited};
use super::quota::Quota;
use crate::kv::pair::Pair;

/// A watch accepts no further changes above this many buffered bytes.
const BUFFER_BYTES: usize = 1024 * 1024;
/// The bytes charged per change in addition to its key and value.
const OVERHEAD: usize = 128;

/// The slot of a watch of one key or key group. Its positions continue through all splits, so it needs no other.
pub(super) const SINGLE: PartitionId = PartitionId(0);

/// A change to a watched key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Event {
    /// The key.
    pub key: Bytes,
    /// Its new value; `None` if it was deleted or has expired.
    pub value: Option<Bytes>,
    /// The revision of the change. It grows with each change of the key.
    pub revision: Revision,
    /// Whether this event only marks that the watcher has caught up with the initial state.
    pub synced: bool,
    /// The cursor before its page, and its own slot and position if it is from a journal.
    cursor: Cursor,
    at: Option<(PartitionId, u64)>,
}

impl Event {
    /// Resumes the watch after this event, in any process.
    pub fn cursor(&self) -> String {
        let positions = self.cursor.positions.iter().map(|&(slot, position)| match self.at {
            Some(own) if own.0 == slot => own,
            _ => (slot, position),
        });
        Cursor { positions: positions.collect(), ..self.cursor.clone() }.to_text()
    }
}

pub(super) fn history_lost() -> Error {
    Error::new(
        Kind::NotFound,
        "the watch's history is no longer available, so changes were missed; watch again with `initial` and no cursor",
    )
}

/// The changes of one poll that match one filter. Watches of that filter share it.
pub(super) struct Page {
    changes: Vec<Journaled>,
    bytes: usize,
    /// The bytes of all pages of the client.
    total: Arc<AtomicUsize>,
    /// Each owner is charged once, for as long as one of its watches holds the page.
    permits: Mutex<BTreeMap<Owner, Weak<MemoryPermit>>>,
}

impl Page {
    pub(super) fn new(changes: Vec<Journaled>, total: &Arc<AtomicUsize>) -> Page {
        let size = |change: &Journaled| {
            OVERHEAD + change.key.len() + change.value.as_ref().map_or(0, Bytes::len)
        };
        let bytes = changes.iter().map(size).sum();
        total.fetch_add(bytes, Ordering::Relaxed);
        Page { changes, bytes, total: total.clone(), permits: Mutex::default() }
    }

    fn charge(&self, quota: &Quota) -> Result<Arc<MemoryPermit>> {
        let mut permits = self.permits.lock();
        let known = permits.entry(quota.owner).or_default();
        let permit = known.upgrade().map_or_else(|| quota.take(self.bytes).map(Arc::new), Ok)?;
        *known = Arc::downgrade(&permit);
        Ok(permit)
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A page in a watch's queue. `next` is the index of the next change to deliver.
struct Queued {
    slot: PartitionId,
    page: Arc<Page>,
    next: usize,
    cursor: Option<Cursor>,
    _permit: Option<Arc<MemoryPermit>>,
}

/// A watch's progress in one partition.
#[derive(Clone, Copy)]
struct Slot {
    fetched: u64,
    consumed: u64,
    /// Its pages in the queue.
    queued: usize,
    /// Whether its partition has split. Its children take over when the queue has no page of it.
    replaced: bool,
}

impl Slot {
    fn position(&self) -> u64 {
        if self.queued == 0 { self.fetched } else { self.consumed }
    }
}

/// The state of the marker that the watcher has caught up.
enum Marker {
    NotWanted,
    AwaitsTargets,
    /// Due when these positions are reached. An ancestor of the listed leaves has the highest of theirs.
    At(ByPartition),
}

struct State {
    origin: Arc<Origin>,
    /// The partitions when the watch was opened or resumed.
    layout: Layout,
    /// By partition, as in the cursor.
    slots: BTreeMap<PartitionId, Slot>,
    queue: VecDeque<Queued>,
    bytes: usize,
    /// Set when the buffer is full, until half of it is consumed.
    paused: bool,
    listing: Option<Bytes>,
    listed: VecDeque<Pair>,
    listed_permit: Option<MemoryPermit>,
    marker: Marker,
    error: Option<Error>,
}

impl State {
    fn cursor(&self) -> Cursor {
        let positions = self.slots.iter().map(|(id, slot)| (*id, slot.position())).collect();
        Cursor { origin: self.origin.clone(), positions, listing: self.listing.clone() }
    }

    /// The revision up to which the listing covers a partition's changes.
    fn listed_revision(&self, slot: PartitionId) -> Revision {
        inherited(&self.origin.listed, &self.layout, slot).unwrap_or(0)
    }

    /// The position that a slot must reach before the marker is due.
    fn target(&self, slot: PartitionId) -> Option<u64> {
        let Marker::At(targets) = &self.marker else { return None };
        inherited(targets, &self.layout, slot)
    }

    /// Gives a partition a slot, by replacing that of its ancestor. False if that is not possible, or not yet.
    fn refine(&mut self, partition: PartitionId) -> bool {
        if self.slots.contains_key(&partition) {
            return true;
        }
        let Some(parent) = self.layout.parent(partition) else { return false };
        self.refine(parent);
        let Some(slot) = self.slots.get_mut(&parent) else { return false };
        slot.replaced = slot.queued > 0;
        let slot = *slot;
        if !slot.replaced {
            self.slots.remove(&parent);
            self.slots.extend(self.layout.children(parent).map(|child| (child, slot)));
        }
        !slot.replaced
    }

    fn marker_is_due(&self) -> bool {
        matches!(self.marker, Marker::At(_))
            && self.slots.iter().all(|(id, slot)| Some(slot.position()) >= self.target(*id))
    }

    fn has_event(&self) -> bool {
        !self.listed.is_empty()
            || self.listing.is_none() && (!self.queue.is_empty() || self.marker_is_due())
    }

    fn pop_change(&mut self) -> Option<Event> {
        let cursor = self.queue.front()?.cursor.clone().unwrap_or_else(|| self.cursor());
        let listed = self.listed_revision(self.queue.front()?.slot);
        let front = self.queue.front_mut()?;
        let slot = front.slot;
        let mut rest = front.page.changes.iter().skip(front.next);
        let Journaled { position, revision, key, value } = rest.next()?.clone();
        let progress = self.slots.get_mut(&slot)?;
        progress.consumed = position;
        match rest.position(|change| change.revision > listed) {
            Some(skipped) => {
                front.next += 1 + skipped;
                front.cursor.get_or_insert_with(|| cursor.clone());
            }
            None => {
                self.bytes -= front.page.bytes;
                progress.queued -= 1;
                self.queue.pop_front();
            }
        }
        Some(Event { key, value, revision, synced: false, cursor, at: Some((slot, position)) })
    }
}

/// A watch's next fetch from a partition.
pub(super) struct Demand {
    pub(super) after: u64,
    /// Whether it waits for the position to advance, even without changes.
    pub(super) urgent: bool,
}

/// The buffer of one watch.
pub(super) struct Buffer {
    pub(super) filter: Arc<Filter>,
    pub(super) quota: Option<Arc<Quota>>,
    /// Whether it has only the slot [`SINGLE`].
    single: bool,
    /// The version of the rules that it was opened with.
    pub(super) rules: u32,
    state: Mutex<State>,
    changed: Notify,
}

impl Buffer {
    pub(super) fn new(
        filter: Filter,
        layout: Layout,
        cursor: Cursor,
        mark_synced: bool,
        quota: Option<Arc<Quota>>,
    ) -> Buffer {
        let slot = |at| Slot { fetched: at, consumed: at, queued: 0, replaced: false };
        let slots = cursor.positions.iter().map(|&(id, at)| (id, slot(at)));
        let single = layout.single_leaf(&filter).is_some();
        let rules = layout.rules.version();
        let state = State {
            layout,
            slots: slots.collect(),
            origin: cursor.origin,
            queue: VecDeque::new(),
            bytes: 0,
            paused: false,
            listing: cursor.listing,
            listed: VecDeque::new(),
            listed_permit: None,
            marker: if mark_synced { Marker::AwaitsTargets } else { Marker::NotWanted },
            error: None,
        };
        Buffer {
            filter: Arc::new(filter),
            quota,
            single,
            rules,
            state: Mutex::new(state),
            changed: Notify::new(),
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changed.notify_waiters();
    }

    async fn until(&self, condition: fn(&State) -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }

    pub(super) async fn ready(&self) {
        self.until(|state| state.has_event() || state.error.is_some()).await;
    }

    pub(super) async fn ended(&self) {
        self.until(|state| state.error.is_some()).await;
    }

    pub(super) fn cursor(&self) -> Cursor {
        self.state.lock().cursor()
    }

    /// Returns the next event, and whether fetching can resume.
    pub(super) fn pop(&self) -> Result<(Option<Event>, bool)> {
        let mut state = self.state.lock();
        if !state.has_event() {
            return state.error.as_ref().map_or(Ok((None, false)), |error| Err(error.duplicate()));
        }
        if let Some(Pair { key, value, revision }) = state.listed.pop_front() {
            state.listing = Some(key.clone());
            let cursor = state.cursor();
            let last = state.listed.is_empty();
            state.listed_permit.take_if(|_| last);
            drop(state);
            if last {
                self.changed.notify_waiters();
            }
            return Ok((
                Some(Event { key, value: Some(value), revision, synced: false, cursor, at: None }),
                false,
            ));
        }
        if state.marker_is_due() {
            state.marker = Marker::NotWanted;
            let key = Bytes::new();
            let cursor = state.cursor();
            return Ok((
                Some(Event { key, value: None, revision: 0, synced: true, cursor, at: None }),
                false,
            ));
        }
        let event = state.pop_change();
        let resumes = state.paused && state.bytes <= BUFFER_BYTES / 2;
        state.paused &= !resumes;
        let slot = event.as_ref().and_then(|event| state.slots.get(&event.at?.0));
        let drained = slot.is_some_and(|slot| slot.replaced && slot.queued == 0);
        Ok((event, resumes || drained))
    }

    /// Adds a page of the listing. False if the watch has ended, as it does if the page exceeds its quota.
    pub(super) fn push_listed(&self, mut pairs: Vec<Pair>) -> bool {
        self.change(|state| {
            pairs.retain(|pair| {
                let slot = if self.single { SINGLE } else { state.layout.leaf_of(&pair.key) };
                pair.revision <= state.listed_revision(slot)
            });
            let bytes = pairs.iter().map(|pair| OVERHEAD + pair.key.len() + pair.value.len()).sum();
            match self.quota.as_ref().map(|quota| quota.take(bytes)).transpose() {
                _ if state.error.is_some() => {}
                Ok(permit) => {
                    state.listed = pairs.into();
                    state.listed_permit = permit;
                }
                Err(error) => state.error = Some(error),
            }
        });
        self.state.lock().error.is_none()
    }

    /// Waits until the last page of the listing is consumed.
    pub(super) async fn listed_consumed(&self) {
        self.until(|state| state.listed.is_empty()).await;
    }

    pub(super) fn end_listing(&self) {
        self.change(|state| {
            if state.error.is_none() {
                state.listing = None;
                state.listed = VecDeque::new();
            }
        });
    }

    pub(super) fn awaits_targets(&self) -> bool {
        matches!(self.state.lock().marker, Marker::AwaitsTargets)
    }

    /// Sets the positions at which the watcher has caught up.
    pub(super) fn set_targets(&self, leaves: &ByPartition) {
        self.change(|state| {
            let mut targets = BTreeMap::<PartitionId, u64>::new();
            for &(leaf, position) in leaves {
                for id in state.layout.ancestry(leaf) {
                    let target = targets.entry(id).or_default();
                    *target = position.max(*target);
                }
            }
            if matches!(state.marker, Marker::AwaitsTargets) && state.error.is_none() {
                state.marker = Marker::At(targets.into_iter().collect());
            }
        });
    }

    /// The slot that a partition's journal feeds, if there is one now.
    fn slot(&self, state: &mut State, partition: PartitionId) -> Option<PartitionId> {
        match self.single {
            true => state.layout.holds(partition, &self.filter.key).then_some(SINGLE),
            false => state.refine(partition).then_some(partition),
        }
    }

    /// The next fetch from an existing partition; `None` if the buffer is full or the watch has ended.
    pub(super) fn demand(&self, partition: PartitionId) -> Option<Demand> {
        let state = &mut *self.state.lock();
        let slot =
            self.slot(state, partition).filter(|_| !state.paused && state.error.is_none())?;
        let after = state.slots.get(&slot)?.fetched;
        Some(Demand { after, urgent: state.target(slot) > Some(after) })
    }

    /// Offers a poll result: all matching changes between `from` and `to`, except up to `oldest`. With `low_memory`,
    /// the client's memory for watches is exhausted.
    pub(super) fn offer(
        &self,
        partition: PartitionId,
        [from, oldest, to]: [u64; 3],
        page: &Arc<Page>,
        low_memory: bool,
    ) {
        let mut guard = self.state.lock();
        let Some(slot) = self.slot(&mut guard, partition) else { return };
        let listed = guard.listed_revision(slot);
        let state = &mut *guard;
        let open = state.error.is_none();
        let Some(progress) =
            state.slots.get_mut(&slot).filter(|progress| open && progress.fetched >= from)
        else {
            return;
        };
        let wanted =
            |change: &Journaled| change.position > progress.fetched && change.revision > listed;
        match page.changes.iter().position(wanted) {
            _ if progress.fetched < oldest => state.error = Some(history_lost()),
            None => {
                progress.fetched = progress.fetched.max(to);
                if !matches!(state.marker, Marker::At(_)) {
                    return;
                }
            }
            Some(_) if state.paused => return,
            Some(next) => match self.quota.as_ref().map(|quota| page.charge(quota)).transpose() {
                // Consuming a buffered event resumes fetching.
                Err(_) if !state.queue.is_empty() => state.paused = true,
                Err(error) => state.error = Some(error),
                Ok(_permit) => {
                    let consumed = progress.position();
                    let queued = progress.queued + 1;
                    *progress = Slot { fetched: to, consumed, queued, ..*progress };
                    state.queue.push_back(Queued {
                        slot,
                        page: page.clone(),
                        next,
                        cursor: None,
                        _permit,
                    });
                    state.bytes += page.bytes;
                    state.paused = low_memory || state.bytes >= BUFFER_BYTES;
                }
            },
        }
        drop(guard);
        self.changed.notify_waiters();
    }

    /// Ends the watch after its buffered events.
    pub(super) fn fail(&self, error: Error) {
        self.change(|state| _ = state.error.get_or_insert(error));
    }

    /// Ends the watch at once. Its cursor stays where it is.
    pub(super) fn close(&self, error: Error) {
        self.change(|state| {
            state.queue = VecDeque::new();
            state.listed = VecDeque::new();
            state.marker = Marker::NotWanted;
            state.error = Some(error);
        });
    }
}

#[cfg(test)]
mod tests {
    use kvcore_types::Budget;

    use super::*;
    use crate::WatchLimits;

    #[test]
    fn an_owner_is_charged_for_a_shared_page_only_while_it_holds_it() {
        let budget = Budget::new(1 << 20);
        let change = Journaled { position: 1, revision: 1, key: "k".into(), value: None };
        let limits = WatchLimits::new(budget.clone());
        let page = Page::new(vec![change], &Arc::default());
        let [reader, _unread @ ..] =
            [1, 2, 2].map(|owner| page.charge(&limits.quota(Owner(owner))).unwrap());
        assert_eq!(budget.used(), 2 * page.bytes);
        drop(reader);
        assert_eq!(budget.used(), page.bytes);
    }
}
