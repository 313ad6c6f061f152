//! Cluster time: the median of the members' wall clocks, as one process knows it.
//!
//! Times that are compared across processes use it in place of the local wall clock. A node reads the members' clocks from
//! their ping replies, and a thin client receives the result with its routes. Between two readings it advances with the
//! monotonic clock. It is an estimate and may step back, so safety never depends on it.
//!
//! A partition's *log time* is the highest leader wall clock in its log. Log times that are ahead of cluster time are
//! sent in the same messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvcore_types::{Clock, Layout, NodeId, PartitionId};
use parking_lot::{Mutex, RwLock};

use super::message;

/// Covers the rounding of the clocks to milliseconds.
const ROUNDING_MS: i128 = 2;

/// Two clocks that are further apart than this are not merely skewed: one has jumped.
const JUMP_MS: u64 = 300_000;

/// The estimate of one process. Clones share it.
#[derive(Clone)]
pub struct ClusterTime(Arc<Inner>);

struct Inner {
    clock: Arc<dyn Clock>,
    /// `None` until a node has reported its time.
    known: RwLock<Option<Reading>>,
    members: Mutex<BTreeMap<NodeId, Reading>>,
}

/// A clock reading reported by another process.
#[derive(Clone)]
struct Reading {
    /// When it arrived, on the monotonic clock.
    at: Duration,
    /// Bounds on the reported clock's offset from the local monotonic clock, in milliseconds.
    min_offset: i128,
    max_offset: i128,
    /// The log times that were well ahead of cluster time.
    log_times: BTreeMap<PartitionId, u64>,
}

impl Reading {
    fn new(time_ms: u64, at: Duration, round_trip: Duration) -> Reading {
        let min_offset = i128::from(time_ms) - i128::from(millis(at));
        let max_offset = min_offset + i128::from(millis(round_trip));
        Reading { at, min_offset, max_offset, log_times: BTreeMap::new() }
    }

    fn with_log_times(self, log_times: &[message::LogTime]) -> Reading {
        let log_times = log_times.iter().filter_map(|log_time| {
            Some((PartitionId(u16::try_from(log_time.partition).ok()?), log_time.time_ms))
        });
        Reading { log_times: log_times.collect(), ..self }
    }

    /// The reported clock at a later time. If the local wall clock agrees with the reading, it is the more precise one.
    fn time_ms(&self, now: Duration, wall_ms: u64) -> u64 {
        let now_ms = i128::from(millis(now));
        let possible = self.min_offset - ROUNDING_MS..=self.max_offset + ROUNDING_MS;
        match possible.contains(&(i128::from(wall_ms) - now_ms)) {
            true => wall_ms,
            false => u64::try_from((now_ms + self.min_offset).max(0)).unwrap_or(u64::MAX),
        }
    }

    fn log_times(&self, now: Duration) -> impl Iterator<Item = (PartitionId, u64)> {
        let elapsed = millis(now.saturating_sub(self.at));
        self.log_times.iter().map(move |(id, time_ms)| (*id, time_ms.saturating_add(elapsed)))
    }
}

impl ClusterTime {
    /// Follows the local wall clock until the first reading.
    pub fn new(clock: Arc<dyn Clock>) -> ClusterTime {
        ClusterTime(Arc::new(Inner { clock, known: RwLock::default(), members: Mutex::default() }))
    }

    /// Cluster time in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.log_time_ms(None)
    }

    /// A partition's log time, as far as it is known; cluster time without a partition.
    pub fn log_time_ms(&self, partition: Option<PartitionId>) -> u64 {
        let now = self.0.clock.monotonic();
        let wall_ms = self.0.clock.wall_ms();
        let Some(known) = &*self.0.known.read() else { return wall_ms };
        let elapsed = millis(now.saturating_sub(known.at));
        let ahead = partition.and_then(|partition| known.log_times.get(&partition));
        known.time_ms(now, wall_ms).max(ahead.map_or(0, |time_ms| time_ms.saturating_add(elapsed)))
    }

    /// The earliest and the latest wall clock of this node and the members that it reaches, in Unix milliseconds.
    pub fn bounds_ms(&self) -> (u64, u64) {
        let now = self.0.clock.monotonic();
        let wall_ms = self.0.clock.wall_ms();
        let members = self.0.members.lock();
        let clocks = members.values().map(|reading| reading.time_ms(now, wall_ms));
        clocks.fold((wall_ms, wall_ms), |(earliest, latest), clock| {
            (earliest.min(clock), latest.max(clock))
        })
    }

    /// Whether there was a reading after that time of the monotonic clock.
    pub fn was_read_after(&self, time: Duration) -> bool {
        self.0.known.read().as_ref().is_some_and(|known| known.at > time)
    }

    /// The log times that are well ahead of cluster time.
    pub fn log_times(&self) -> Vec<message::LogTime> {
        let now = self.0.clock.monotonic();
        let known = self.0.known.read();
        let all = known.iter().flat_map(|known| known.log_times(now));
        all.map(|(id, time_ms)| message::LogTime { partition: id.0.into(), time_ms }).collect()
    }

    /// For a thin client: takes the times that came with routes.
    pub fn learn_from_routes(&self, routes: &message::Routes, round_trip: Duration) {
        if routes.time_ms == 0 {
            return;
        }
        let now = self.0.clock.monotonic();
        let mut new =
            Reading::new(routes.time_ms, now, round_trip).with_log_times(&routes.log_times);
        let mut known = self.0.known.write();
        // A slow answer must not make a consistent estimate less precise.
        if let Some(old) = known
            .as_ref()
            .filter(|old| old.min_offset <= new.max_offset && new.min_offset <= old.max_offset)
        {
            new.min_offset = new.min_offset.max(old.min_offset);
            new.max_offset = new.max_offset.min(old.max_offset);
        }
        *known = Some(new);
    }

    /// For a forked child: takes its parent's estimate, unless the fork has left that locked.
    pub fn inherit(&self, parent: &ClusterTime) {
        *self.0.known.write() = parent.0.known.try_read().and_then(|known| known.clone());
    }

    /// For a node: records the times of a member, for the next [`update`](ClusterTime::update).
    pub fn learn_from_member(&self, node: NodeId, pong: &message::Pong, round_trip: Duration) {
        if pong.time_ms != 0 {
            let reading = Reading::new(pong.time_ms, self.0.clock.monotonic(), round_trip);
            self.0.members.lock().insert(node, reading.with_log_times(&pong.log_times));
        }
    }

    /// For a node: combines its own clock and log times with those of the reachable members.
    pub fn update(&self, reachable: &BTreeSet<NodeId>, layout: &Layout, own: &[message::LogTime]) {
        let mut members = self.0.members.lock();
        members.retain(|node, _| reachable.contains(node));
        let now = self.0.clock.monotonic();
        let wall_ms = self.0.clock.wall_ms();
        let own = Reading::new(wall_ms, now, Duration::ZERO).with_log_times(own);
        let all = || members.values().chain([&own]);
        let mut clocks = Vec::from_iter(all().map(|sample| sample.time_ms(now, wall_ms)));
        clocks.sort_unstable();
        let median = median(&clocks, self.now_ms());
        let mut known = Reading::new(median, now, Duration::ZERO);
        for (leaf, time_ms) in all().flat_map(|sample| sample.log_times(now)) {
            // A client may not know of a split yet.
            for partition in layout.ancestry(leaf) {
                let latest = known.log_times.entry(partition).or_default();
                *latest = time_ms.max(*latest);
            }
        }
        *self.0.known.write() = Some(known);
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The median of sorted clocks. Of two in the middle, all nodes take the later one, unless it has jumped.
fn median(clocks: &[u64], before: u64) -> u64 {
    let at = |index: usize| clocks.get(index).copied().unwrap_or(before);
    let earlier = at(clocks.len().saturating_sub(1) / 2);
    let later = at(clocks.len() / 2);
    let jumped = later - earlier > JUMP_MS && earlier.abs_diff(before) < later.abs_diff(before);
    if jumped { earlier } else { later }
}

#[cfg(test)]
#[path = "cluster_time_test.rs"]
mod tests;
