//! Maps each peer that was dialed or has connected to its link and connection state.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kvcore_types::{ClusterId, Error, Kind, NodeId, Result};

use crate::handler::Caller;
use crate::link::{CloseReason, Link};
use crate::operation::Priority;

/// The backoff after the first failed dial. It doubles with each failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// A link that lived for less than this also counts as a failed dial, which prevents a tight reconnect loop.
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// At this many slots, idle ones are evicted.
const EVICTION_THRESHOLD: usize = 1024;

/// The destination of a call.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Target {
    /// A node, at any address.
    Node(NodeId),
    /// A node's snapshot link.
    Bulk(NodeId),
    /// Any process at this address.
    Address(Arc<str>),
}

impl Target {
    /// Selects the snapshot link for snapshot chunks, which would delay other requests.
    pub(crate) fn for_priority(&self, priority: Priority) -> Target {
        match (self, priority) {
            (Target::Node(node), Priority::Snapshot) => Target::Bulk(*node),
            _ => self.clone(),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Node(node) => write!(f, "{node}"),
            Target::Bulk(node) => write!(f, "{node} (bulk)"),
            Target::Address(address) => f.write_str(address),
        }
    }
}

/// How to send a call.
pub(crate) enum Route {
    /// Put it on this link.
    Link(Arc<Link>),
    /// Put it on this new link, and dial that address.
    Dial(Arc<Link>, Arc<str>),
}

#[derive(Default)]
struct Slot {
    /// In the order of opening; the first is used, so that calls stay in order.
    open: Vec<Arc<Link>>,
    dialing: Option<Arc<Link>>,
    failures: u32,
    /// On the injected monotonic clock.
    retry_at: Duration,
    failure: Option<CloseReason>,
    /// Why the last link was lost or could not be opened, until another opens.
    outage: Option<CloseReason>,
}

impl Slot {
    fn idle(&self, now: Duration) -> bool {
        self.open.is_empty() && self.dialing.is_none() && self.retry_at <= now
    }

    /// Records a failed dial and sets the backoff. `jitter` shortens it by up to a quarter, so that nodes do not all
    /// redial a restarted peer at once.
    fn back_off(&mut self, reason: CloseReason, now: Duration, jitter: u64) {
        let doubled = INITIAL_BACKOFF.saturating_mul(1 << self.failures.min(10)).min(MAX_BACKOFF);
        self.failures = self.failures.saturating_add(1);
        self.retry_at = now + doubled - doubled.mul_f64((jitter % 1024) as f64 / 4096.0);
        self.failure = Some(reason);
    }

    fn mark_down(&mut self, target: &Target, reason: &CloseReason) {
        // Only the main link, which carries elections, determines whether a node is down.
        if !matches!(target, Target::Bulk(_)) && self.outage.replace(reason.clone()).is_none() {
            let error = reason.error();
            // Only the node knows whether the peer should be up, so the warning is left to it.
            tracing::info!(peer = %target, %error, "peer is down");
        }
    }
}

/// The members that watch only the others, and whether this node is one of them.
#[derive(Default)]
pub struct Spares {
    /// The members that are spares.
    pub members: BTreeSet<NodeId>,
    /// Whether this node is one.
    pub local: bool,
}

impl Spares {
    /// Whether this node needs no link to that one.
    pub(super) fn ignores(&self, node: NodeId) -> bool {
        self.local && self.members.contains(&node)
    }
}

/// The members to which another node relays requests.
pub enum RelaysTo {
    /// All members except these, to which it has no link.
    AllBut(BTreeSet<NodeId>),
    /// Only these.
    Only(BTreeSet<NodeId>),
}

impl RelaysTo {
    /// Whether requests to that member are relayed.
    pub fn includes(&self, node: NodeId) -> bool {
        match self {
            RelaysTo::AllBut(unlinked) => !unlinked.contains(&node),
            RelaysTo::Only(linked) => linked.contains(&node),
        }
    }
}

/// All slots, and the address book.
#[derive(Default)]
pub(crate) struct Slots {
    slots: HashMap<Target, Slot>,
    addresses: HashMap<NodeId, Arc<str>>,
    pub(crate) relays: BTreeMap<NodeId, RelaysTo>,
    pub(super) spares: Spares,
    closed: bool,
}

impl Slots {
    /// The link for a call to that target.
    ///
    /// # Errors
    /// `Closed`; `Unavailable` if there is no address; the last dial's error during the backoff.
    pub(crate) fn route(
        &mut self,
        target: &Target,
        now: Duration,
        link: impl FnOnce() -> Arc<Link>,
    ) -> Result<Route> {
        if self.closed {
            return Err(CloseReason::closed().error());
        }
        if self.slots.len() >= EVICTION_THRESHOLD && !self.slots.contains_key(target) {
            self.slots.retain(|_, slot| !slot.idle(now));
        }
        let address = match target {
            Target::Node(node) | Target::Bulk(node) => self.addresses.get(node).cloned(),
            Target::Address(address) => Some(Arc::clone(address)),
        };
        let slot = self.slots.entry(target.clone()).or_default();
        if let Some(link) = slot.open.first().or(slot.dialing.as_ref()) {
            return Ok(Route::Link(Arc::clone(link)));
        }
        if let (Some(failure), true) = (&slot.failure, now < slot.retry_at) {
            return Err(failure.error());
        }
        let address = address.ok_or_else(|| {
            Error::new(Kind::Unavailable, "no address is known for the node").with("node", target)
        })?;
        let link = link();
        slot.dialing = Some(Arc::clone(&link));
        Ok(Route::Dial(link, address))
    }

    /// The open link that a call would take.
    pub(crate) fn current(&self, target: &Target) -> Option<&Arc<Link>> {
        self.slots.get(target)?.open.first()
    }

    /// All open links to a target.
    pub(crate) fn open(&self, target: &Target) -> Vec<Arc<Link>> {
        self.slots.get(target).map(|slot| slot.open.clone()).unwrap_or_default()
    }

    /// Every open link that leads to a node, whatever it was dialed for. One may be listed twice.
    pub(crate) fn all_to(&self, node: NodeId) -> Vec<Arc<Link>> {
        self.open_matching(|caller| caller.node == Some(node))
    }

    pub(super) fn open_matching(&self, matches: impl Fn(&Caller) -> bool) -> Vec<Arc<Link>> {
        let open = self.slots.values().flat_map(|slot| &slot.open);
        open.filter(|link| link.caller().is_some_and(|caller| matches(&caller))).cloned().collect()
    }

    /// Whether the link to a target was lost or could not be opened.
    pub(crate) fn is_down(&self, target: &Target) -> bool {
        self.outage(target).is_some()
    }

    /// Why a target is down.
    pub(crate) fn outage(&self, target: &Target) -> Option<&CloseReason> {
        self.slots.get(target)?.outage.as_ref()
    }

    /// A linked node that can relay to a node whose own link is down. Always the first, so that calls stay in order.
    pub(crate) fn relay_for(&self, node: NodeId) -> Option<NodeId> {
        if self.relays.is_empty() || !self.is_down(&Target::Node(node)) {
            return None;
        }
        self.first_relay_to(node)
    }

    /// The first linked node that has a link to that one.
    pub(super) fn first_relay_to(&self, node: NodeId) -> Option<NodeId> {
        let usable = self.relays.iter().find(|(relay, to)| {
            to.includes(node) && self.current(&Target::Node(**relay)).is_some()
        });
        usable.map(|(relay, _)| *relay)
    }

    /// Registers an open link under the target that it was dialed for, if any, and under the peer's node id.
    pub(crate) fn opened(&mut self, link: &Arc<Link>, caller: &Caller, dialed: Option<&Target>) {
        let node = caller.node.map(if caller.bulk { Target::Bulk } else { Target::Node });
        let dialed = dialed.filter(|dialed| Some(*dialed) != node.as_ref());
        for target in dialed.into_iter().chain(&node) {
            let slot = self.slots.entry(target.clone()).or_default();
            if slot.dialing.as_ref().is_some_and(|dialing| Arc::ptr_eq(dialing, link)) {
                slot.dialing = None;
            }
            slot.open.push(Arc::clone(link));
            slot.retry_at = Duration::ZERO;
            if slot.outage.take().is_some() {
                tracing::info!(peer = %target, "peer is up again");
            }
        }
        if let (Some(node), Some(address)) = (caller.node, &caller.address)
            && let Some(known) = self.addresses.get_mut(&node)
            && **known != **address
        {
            *known = address.as_str().into();
        }
    }

    /// Keeps only one link to a node, preferably the one dialed by its id. For clients: they do not ping an
    /// idle link, so a fallback to one would wait for a silent node a second time.
    pub(crate) fn keep_one_link(&mut self, node: NodeId) {
        let addresses = self.slots.iter().filter(|(to, _)| matches!(to, Target::Address(_)));
        let by_address: Vec<_> = addresses.flat_map(|(_, slot)| slot.open.clone()).collect();
        let Some(slot) = self.slots.get_mut(&Target::Node(node)) else { return };
        slot.open.sort_by_key(|link| by_address.iter().any(|other| Arc::ptr_eq(link, other)));
        slot.open.truncate(1);
    }

    /// Removes a link that failed to open.
    pub(crate) fn failed(
        &mut self,
        target: &Target,
        link: &Arc<Link>,
        reason: &CloseReason,
        now: Duration,
        jitter: u64,
    ) {
        let Some(slot) = self.slots.get_mut(target) else { return };
        if slot.dialing.as_ref().is_some_and(|dialing| Arc::ptr_eq(dialing, link)) {
            slot.dialing = None;
            slot.back_off(reason.clone(), now, jitter);
            if slot.open.is_empty() {
                slot.mark_down(target, reason);
            }
        }
    }

    /// Removes a link that was open for `uptime`.
    pub(crate) fn lost(
        &mut self,
        link: &Arc<Link>,
        dialed: Option<&Target>,
        reason: &CloseReason,
        uptime: Duration,
        now: Duration,
        jitter: u64,
    ) {
        let unwatched = |(target, slot): (&Target, &Slot)| {
            matches!(target, Target::Node(node) if self.spares.ignores(*node))
                && slot.open.iter().any(|open| Arc::ptr_eq(open, link))
        };
        let expected = self.closed || self.slots.iter().any(unwatched);
        for (target, slot) in &mut self.slots {
            let before = slot.open.len();
            slot.open.retain(|open| !Arc::ptr_eq(open, link));
            if slot.open.len() == before {
                continue;
            }
            if uptime >= MAX_BACKOFF {
                slot.failures = 0;
            } else if dialed == Some(target) {
                slot.back_off(reason.clone(), now, jitter);
            }
            if slot.open.is_empty() && !expected {
                slot.mark_down(target, reason);
            }
        }
        let addresses = &self.addresses;
        self.slots.retain(|target, slot| match target {
            Target::Node(node) => addresses.contains_key(node) || !slot.idle(now),
            Target::Bulk(_) => !slot.idle(now),
            Target::Address(_) => true,
        });
    }

    pub(crate) fn address(&self, node: NodeId) -> Option<&Arc<str>> {
        self.addresses.get(&node)
    }

    /// Sets a node's address. A change resets the backoff and returns the links being dialed, for the caller to close.
    pub(crate) fn set_address(&mut self, node: NodeId, address: &str) -> Vec<Arc<Link>> {
        if self.addresses.get(&node).is_some_and(|known| **known == *address) {
            return Vec::new();
        }
        self.addresses.insert(node, address.into());
        let mut dropped = Vec::new();
        for target in [Target::Node(node), Target::Bulk(node)] {
            let Some(slot) = self.slots.get_mut(&target) else { continue };
            slot.failures = 0;
            slot.retry_at = Duration::ZERO;
            dropped.extend(slot.dialing.take());
        }
        dropped
    }

    /// The nodes with an open link other than a snapshot link.
    pub(crate) fn linked(&self) -> BTreeSet<NodeId> {
        let linked = self.slots.iter().filter(|(_, slot)| !slot.open.is_empty());
        linked
            .filter_map(|(target, _)| match target {
                Target::Node(node) => Some(*node),
                Target::Bulk(_) | Target::Address(_) => None,
            })
            .collect()
    }

    /// The open links to other clusters, and to nodes that had no cluster at the handshake. Those may have joined
    /// another since, and have not seen this cluster's id.
    pub(crate) fn links_outside_cluster(&self, cluster: ClusterId) -> Vec<Arc<Link>> {
        self.open_matching(|caller| match caller.cluster {
            Some(theirs) => theirs != cluster,
            None => caller.node.is_some(),
        })
    }

    /// Refuses all further calls; returns every link, to be ended.
    pub(crate) fn close(&mut self) -> Vec<Arc<Link>> {
        self.closed = true;
        let slots = self.slots.values();
        slots.flat_map(|slot| slot.open.iter().chain(&slot.dialing)).cloned().collect()
    }

    /// Whether [`Slots::close`] was called.
    pub(crate) fn closed(&self) -> bool {
        self.closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::activity::Activity;

    const NODE: NodeId = NodeId(1);

    fn link() -> Arc<Link> {
        Link::new(1000, Activity::default())
    }

    fn close_reason() -> CloseReason {
        CloseReason::new(Kind::Unavailable, "refused")
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn dial(slots: &mut Slots, target: &Target, now: Duration) -> Arc<Link> {
        match slots.route(target, now, link).unwrap() {
            Route::Dial(link, _) => link,
            Route::Link(_) => panic!("there is a link already"),
        }
    }

    #[test]
    fn failed_dials_back_off_exponentially() {
        let mut slots = Slots::default();
        let target = Target::Address("a:1".into());
        let mut now = ms(0);
        for backoff in [50, 100, 200, 400, 800, 1000, 1000] {
            let link = dial(&mut slots, &target, now);
            slots.failed(&target, &link, &close_reason(), now, 0);
            now += ms(backoff - 1);
            assert!(slots.route(&target, now, unexpected_dial).is_err(), "{backoff}");
            now += ms(1);
        }
        let link = dial(&mut slots, &target, now);
        slots.failed(&target, &link, &close_reason(), now, 1023);
        assert!(slots.route(&target, now + ms(700), unexpected_dial).is_err());
        dial(&mut slots, &target, now + ms(751));
    }

    fn unexpected_dial() -> Arc<Link> {
        panic!("nothing may be dialed")
    }

    #[test]
    fn first_open_link_is_used_until_it_is_lost() {
        let mut slots = Slots::default();
        slots.set_address(NODE, "a:1");
        let target = Target::Node(NODE);
        let dialed = dial(&mut slots, &target, ms(0));
        let caller = Caller { node: Some(NODE), ..Caller::default() };
        let accepted = link();
        slots.opened(&accepted, &caller, None);
        slots.opened(&dialed, &caller, Some(&target));
        assert!(Arc::ptr_eq(slots.current(&target).unwrap(), &accepted));
        slots.lost(&accepted, None, &close_reason(), ms(5000), ms(5000), 0);
        assert!(Arc::ptr_eq(slots.current(&target).unwrap(), &dialed));
        assert_eq!(slots.linked(), BTreeSet::from([NODE]));
        slots.lost(&dialed, Some(&target), &close_reason(), ms(5000), ms(5000), 0);
        assert!(slots.current(&target).is_none());
        assert!(slots.linked().is_empty());
    }

    #[test]
    fn a_client_that_loses_its_link_to_a_node_does_not_fall_back_on_an_idle_one() {
        for order in [[0, 1], [1, 0]] {
            let mut slots = Slots::default();
            slots.set_address(NODE, "a:1");
            let targets = [Target::Node(NODE), Target::Address("a:1".into())];
            let links = targets.each_ref().map(|target| dial(&mut slots, target, ms(0)));
            let caller = Arc::new(Caller { node: Some(NODE), ..Caller::default() });
            for nth in order {
                links[nth].open(&caller);
                slots.opened(&links[nth], &caller, Some(&targets[nth]));
                slots.keep_one_link(NODE);
                assert!(slots.current(&targets[0]).is_some());
            }
            assert!(Arc::ptr_eq(slots.current(&targets[0]).unwrap(), &links[0]));
            slots.lost(&links[0], Some(&targets[0]), &close_reason(), ms(5000), ms(5000), 0);
            assert!(slots.is_down(&targets[0]));
            assert!(Arc::ptr_eq(&slots.all_to(NODE)[0], &links[1]));
            assert_eq!(slots.close().len(), 1, "the other link is still owned");
        }
    }

    #[test]
    fn snapshot_link_is_tracked_separately() {
        let mut slots = Slots::default();
        slots.set_address(NODE, "a:1");
        let bulk = dial(&mut slots, &Target::Bulk(NODE), ms(0));
        let caller = Caller { node: Some(NODE), bulk: true, ..Caller::default() };
        slots.opened(&bulk, &caller, Some(&Target::Bulk(NODE)));
        assert!(slots.current(&Target::Node(NODE)).is_none());
        assert!(slots.linked().is_empty(), "a snapshot link does not count for liveness");
        let main = dial(&mut slots, &Target::Node(NODE), ms(0));
        slots.opened(&main, &Caller { bulk: false, ..caller.clone() }, Some(&Target::Node(NODE)));
        // An accepted link can replace a dialed one.
        let accepted = link();
        slots.opened(&accepted, &caller, None);
        slots.lost(&bulk, Some(&Target::Bulk(NODE)), &close_reason(), ms(5000), ms(5000), 0);
        assert!(Arc::ptr_eq(slots.current(&Target::Bulk(NODE)).unwrap(), &accepted));
        assert!(Arc::ptr_eq(slots.current(&Target::Node(NODE)).unwrap(), &main));
    }

    #[test]
    fn a_link_dialed_by_address_serves_its_node_too() {
        let mut slots = Slots::default();
        let target = Target::Address("a:1".into());
        let dialed = dial(&mut slots, &target, ms(0));
        let caller = Caller { node: Some(NODE), ..Caller::default() };
        slots.opened(&dialed, &caller, Some(&target));
        assert!(Arc::ptr_eq(slots.current(&Target::Node(NODE)).unwrap(), &dialed));
        assert!(Arc::ptr_eq(slots.current(&target).unwrap(), &dialed));
    }

    #[test]
    fn a_link_that_is_lost_at_once_counts_as_a_failed_dial() {
        let mut slots = Slots::default();
        let target = Target::Address("a:1".into());
        for (at, backoff) in [(0, 50), (1000, 100)] {
            let link = dial(&mut slots, &target, ms(at));
            slots.opened(&link, &Caller::default(), Some(&target));
            slots.lost(&link, Some(&target), &close_reason(), ms(5), ms(at), 0);
            assert!(slots.route(&target, ms(at + backoff - 1), unexpected_dial).is_err());
        }
        let link = dial(&mut slots, &target, ms(2000));
        slots.opened(&link, &Caller::default(), Some(&target));
        slots.lost(&link, Some(&target), &close_reason(), ms(1000), ms(3000), 0);
        dial(&mut slots, &target, ms(3000));
    }

    #[test]
    fn new_address_resets_the_backoff() {
        let mut slots = Slots::default();
        let target = Target::Node(NODE);
        assert_eq!(slots.route(&target, ms(0), link).err().unwrap().kind(), Kind::Unavailable);
        slots.set_address(NODE, "a:1");
        let first = dial(&mut slots, &target, ms(0));
        assert!(slots.set_address(NODE, "a:1").is_empty());
        assert!(Arc::ptr_eq(&slots.set_address(NODE, "a:2")[0], &first));
        let second = dial(&mut slots, &target, ms(0));
        slots.failed(&target, &first, &close_reason(), ms(0), 0);
        slots.failed(&target, &second, &close_reason(), ms(0), 0);
        assert!(slots.route(&target, ms(1), unexpected_dial).is_err());
        slots.set_address(NODE, "a:3");
        dial(&mut slots, &target, ms(1));
    }

    #[test]
    fn a_caller_updates_the_address_of_a_node_that_is_known() {
        let mut slots = Slots::default();
        slots.set_address(NODE, "a:1");
        for node in [NODE, NodeId(2)] {
            let caller =
                Caller { node: Some(node), address: Some("b:2".into()), ..Caller::default() };
            slots.opened(&link(), &caller, None);
        }
        assert_eq!(slots.address(NODE).unwrap().as_ref(), "b:2");
        assert_eq!(slots.address(NodeId(2)), None);
    }

    #[test]
    fn idle_addresses_are_evicted() {
        let mut slots = Slots::default();
        for at in 0..EVICTION_THRESHOLD * 2 {
            let target = Target::Address(format!("a:{at}").into());
            let now = ms(at as u64 * 2000);
            let link = dial(&mut slots, &target, now);
            slots.failed(&target, &link, &close_reason(), now, 0);
        }
        assert!(slots.slots.len() <= EVICTION_THRESHOLD);
    }
}
